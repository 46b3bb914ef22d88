{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tinykv.name" . }}
  {{- include "tinykv.labels" . }}
spec:
  podSelector:
    matchLabels:
      {{ include "tinykv.selector" . }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {matchLabels: { {{- include "tinykv.selector" . -}} }}
        - podSelector: {matchLabels: { {{- include "tinykv.selector" . }}-hook}}
        {{- range .Values.networkPolicy.otherSite }}
        - {{ toJson . }}
        {{- end }}
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .Values.networkPolicy.clients }}
    - from: {{ toJson . }}
      ports:
        {{- range include "tinykv.clientPorts" $ | fromYaml }}
        - port: {{ . }}
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.scrapers }}
    - from: {{ toJson . }}
      ports:
        - port: 9121
    {{- end }}
{{- end }}
