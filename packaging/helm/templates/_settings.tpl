{{/* none, also or only. */}}
{{- define "tinykv.tls" -}}
{{ .Values.tls.enabled | ternary (.Values.tls.only | ternary "only" "also") "none" }}
{{- end }}

{{/* Not empty if the metrics are served over HTTPS. The server's default follows tls-port. */}}
{{- define "tinykv.metricsTls" -}}
{{- $value := get .Values.config "metrics-tls" | toString | lower }}
{{- if or (has $value (list "yes" "true")) (and .Values.tls.enabled (not (has $value (list "no" "false")))) }}yes{{ end }}
{{- end }}

{{- define "tinykv.clientPorts" -}}
{{ if ne (include "tinykv.tls" .) "only" }}client: 6379{{ end }}
{{ if .Values.tls.enabled }}tls: 6380{{ end }}
{{- end }}

{{- define "tinykv.memoryMi" -}}
{{ mul (regexFind "[0-9]+" .Values.memory) (hasSuffix "Gi" .Values.memory | ternary 1024 1) }}
{{- end }}

{{/* Converts a size of the server, such as 7g or 512mb, to bytes. An invalid size gives 0, and the server reports it. */}}
{{- define "tinykv.bytes" -}}
{{- $text := kindIs "float64" . | ternary (int64 .) . | toString | lower }}
{{- $units := dict "" 1 "b" 1 "k" 1000 "kb" 1024 "m" 1000000 "mb" 1048576 "g" 1000000000 "gb" 1073741824 }}
{{- mul (regexFind "^[0-9]+" $text | atoi) (regexReplaceAll "^[0-9]+" $text "" | get $units) }}
{{- end }}

{{/* Converts a CPU quantity, such as 250m or 1.5, to millicores. */}}
{{- define "tinykv.millicores" -}}
{{ mulf (toString . | trimSuffix "m") (toString . | hasSuffix "m" | ternary 1 1000) | ceil | int64 }}
{{- end }}

{{/* Not empty if the nodes must know their zones. */}}
{{- define "tinykv.needsZone" -}}
{{ if and .Values.spread.zones (eq .Values.mode "placed") }}yes{{ end }}
{{- end }}

{{/* It is in the template of the pods, so a new password replaces them. */}}
{{- define "tinykv.passwordHash" -}}
{{ with .Values.auth.password }}{{ print (include "tinykv.job" $) . | sha256sum | trunc 8 }}{{ end }}
{{- end }}

{{/* Quotes a text for `args` or `env`, where Kubernetes expands $(NAME) and reads $$ as $. */}}
{{- define "tinykv.literal" -}}
{{ toString . | replace "$" "$$" | quote }}
{{- end }}

{{/* The directives that name no file, as items of `args`. docs/sizing.md has the rules for maxmemory. */}}
{{- define "tinykv.directives" -}}
{{- $memory := include "tinykv.memoryMi" . }}
{{- $all := dict "maxmemory" (printf "%dmb" (div $memory 2)) }}
{{- if eq .Values.kind "cache" }}
  {{- $all = dict "maxmemory" (printf "%dmb" (div (mul (sub $memory 200) 4) 5)) "memory-only" true "maxmemory-policy" "allkeys-lru" }}
{{- else if eq .Values.kind "sessions" }}
  {{- $_ := set $all "appendfsync" "everysec" }}
{{- end }}
{{- if ne .Values.mode "unsharded" }}{{ $_ := set $all "sharding" true }}{{ end }}
{{- if eq .Values.mode "placed" }}{{ $_ := set $all "shard-replicas" 3 }}{{ end }}
{{- if .Values.tls.enabled }}{{ $_ := set $all "tls-auth-clients" .Values.tls.authClients }}{{ end }}
{{- /* Only if they are set, because the image of a rollback may not know these directives. */}}
{{- with .Values.site }}{{ $_ := set $all "site" . }}{{ end }}
{{- if .Values.holdUpgrade }}{{ $_ := set $all "hold-upgrade" true }}{{ end }}
{{- range $name, $value := .Values.config }}
  {{- if not (kindIs "invalid" $value) }}{{ $_ := set $all $name $value }}{{ end }}
{{- end }}
{{- range $name, $values := $all }}
{{- range kindIs "slice" $values | ternary $values (list $values) }}
- --{{ $name }}
{{- /* YAML reads yes as true, and Helm prints a million as 1e+06. */}}
- {{ if kindIs "bool" . }}{{ ternary "yes" "no" . | quote }}{{ else if kindIs "float64" . }}{{ int64 . | quote }}{{ else }}{{ include "tinykv.literal" . }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
