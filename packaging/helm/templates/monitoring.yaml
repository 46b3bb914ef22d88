{{- $name := include "tinykv.name" . }}
{{- if .Values.metrics.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ include "tinykv.labelsWith" (list . .Values.metrics.labels) }}
spec:
  selector:
    matchLabels:
      {{ include "tinykv.selector" . }}
  endpoints:
    - port: metrics
      {{- if include "tinykv.metricsTls" . }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ include "tinykv.tlsSecret" . | quote }}, key: ca.crt}}
        # Prometheus connects to the addresses of the pods, which are not in the certificate.
        serverName: {{ .Values.metrics.serverName | default (printf "%s.%s.svc" $name .Release.Namespace) | quote }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "tinykv.job" . }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.metrics.alerts }}
{{- /* Each metric is narrowed to this release, or every release would raise the alerts of all. */}}
{{- $alerts := .Files.Get "files/alerts.yml" | fromYaml }}
{{- $narrowed := printf "${0}{job=%q}" (include "tinykv.job" .) }}
{{- range $alerts.groups }}{{ range .rules }}
  {{- $_ := regexReplaceAll "tinykv_\\w+" .expr $narrowed | replace "}{" "," | set . "expr" }}
{{- end }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ include "tinykv.labelsWith" (list . .Values.metrics.labels) }}
spec:
  {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  labels:
    {{- include "tinykv.labelsWith" (list . (dict "grafana_dashboard" "1")) | fromJson | toYaml | nindent 4 }}
data:
  tinykv.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
