{{- define "tinykv.name" -}}
{{ .Values.fullnameOverride | default (contains "tinykv" .Release.Name | ternary .Release.Name (print .Release.Name "-tinykv")) }}
{{- end }}

{{/* A selector cannot change, and clusters made from kubernetes.yaml have just this label. */}}
{{- define "tinykv.selector" -}}
app.kubernetes.io/name: {{ include "tinykv.name" . }}
{{- end }}

{{- define "tinykv.secret" -}}
{{ .Values.auth.existingSecret | default (include "tinykv.name" .) }}
{{- end }}

{{- define "tinykv.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (print (include "tinykv.name" .) "-tls") }}
{{- end }}

{{/* The label `job` in Prometheus. The alerts take each job for one cluster. */}}
{{- define "tinykv.job" -}}
{{ .Release.Namespace }}/{{ include "tinykv.name" . }}
{{- end }}
