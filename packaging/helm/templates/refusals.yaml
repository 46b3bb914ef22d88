{{- /* Values that do not fit together. files/before.sh refuses those that do not fit the running cluster. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" (include "tinykv.name" .)) }}
  {{- fail "The name must begin with a letter, and have at most 52 small letters, digits and hyphens. Set fullnameOverride." }}
{{- end }}
{{- if lt (int (include "tinykv.memoryMi" .)) 256 }}
  {{- fail "Set memory to 256Mi or more." }}
{{- end }}
{{- with .Values }}
{{- /* The process uses up to 1.25 times maxmemory. Every rule in docs/sizing.md asks for more memory than that. */}}
{{- with .config.maxmemory }}
  {{- $bytes := include "tinykv.bytes" (kindIs "slice" . | ternary . (list .) | last) }}
  {{- if gt (mul $bytes 5) (mul (include "tinykv.memoryMi" $) 1048576 4) }}
    {{- $problem := printf "config.maxmemory does not fit in memory=%s, because a node uses up to 1.25 times maxmemory." $.Values.memory }}
    {{- $twiceMi := div (add (mul $bytes 2) 1048575) 1048576 }}
    {{- fail (printf "%s Lower or remove config.maxmemory, or set memory=%dMi. A cache needs less: see docs/sizing.md." $problem $twiceMi) }}
  {{- end }}
{{- end }}
{{- if and .cpuLimit (lt (include "tinykv.millicores" .cpuLimit | int64) (max 50 (include "tinykv.millicores" .cpu))) }}
  {{- fail "A CPU limit cannot be below the request. Set cpuLimit to at least the value of cpu, and at least 50m." }}
{{- end }}
{{- if and .service.loadBalancerSourceRanges (ne .service.type "LoadBalancer") }}
  {{- fail "service.loadBalancerSourceRanges needs service.type=LoadBalancer." }}
{{- end }}
{{- /* The hooks read these names from an object's metadata. They would mistake a label `manager` for an entry of managedFields. */}}
{{- range $name, $_ := .commonLabels }}
  {{- if regexMatch "^(app\\.kubernetes\\.io/name|controller-revision-hash|manager|tinykv/.*)$" $name }}
    {{- fail (printf "The chart reserves the label %s. Remove it from commonLabels." $name) }}
  {{- end }}
{{- end }}
{{- if eq (int .replicas) 2 }}
  {{- fail "Two nodes stop when either one fails. Set replicas to 1, or to 3 or more." }}
{{- end }}
{{- if and .join (not (and .site .auth.existingSecret (ge (int .replicas) 3))) }}
  {{- fail "With join, set site, replicas to 3 or more, and auth.existingSecret to a copy of the other site's Secret." }}
{{- end }}
{{- /* The hooks tell their own nodes by the names of the pods. */}}
{{- range .join }}
  {{- if regexMatch (printf "^%s-[0-9]+(\\.|$)" (include "tinykv.name" $)) . }}
    {{- fail "The two sites need releases with different names. Install this one under another name." }}
  {{- end }}
{{- end }}
{{- if and (eq .kind "cache") .backup.url }}
  {{- fail "kind=cache has no keys on disk, which backups need. Use kind=sessions with config.maxmemory-policy=allkeys-lru." }}
{{- end }}
{{- if and .auth.password .auth.existingSecret }}
  {{- fail "Set only one of auth.password and auth.existingSecret." }}
{{- end }}
{{- if hasKey .auth.users "default" }}
  {{- fail "The nodes need the user default with all rights. Give your programs users with other names." }}
{{- end }}
{{- if and .auth.users (not .hooks) }}
  {{- fail "A hook makes the users. Set hooks=true, or use ACL SETUSER instead of auth.users." }}
{{- end }}
{{- if ne (list .tls.existingSecret .tls.certManager.issuerRef.name | compact | len) (ternary 1 0 .tls.enabled) }}
  {{- fail "For TLS, set tls.enabled and one of tls.existingSecret and tls.certManager.issuerRef.name. Without TLS, set none." }}
{{- end }}
{{- if and (include "tinykv.metricsTls" $) (not .tls.enabled) }}
  {{- fail "config.metrics-tls needs a certificate. Set tls.enabled." }}
{{- end }}
{{- if and (hasPrefix "s3://" .backup.url) (eq (empty .backup.credentialsSecret) (empty .backup.role)) }}
  {{- fail "A bucket needs one of backup.credentialsSecret and backup.role." }}
{{- end }}
{{- if and .backup.url (not (hasPrefix "s3://" .backup.url)) (not (and (isAbs .backup.url) .extraVolumeMounts)) }}
  {{- fail "backup.url must begin with s3://, or be a path in extraVolumeMounts that all pods share." }}
{{- end }}
{{- if and (values .backup | compact) (not .backup.url) (not .config.restore) }}
  {{- fail "No backups are made without backup.url. Set it, or remove the other values of backup." }}
{{- end }}
{{- if and .metrics.alerts (not .metrics.serviceMonitor) }}
  {{- fail "metrics.alerts needs metrics.serviceMonitor." }}
{{- end }}
{{- if hasKey .podLabels "app.kubernetes.io/name" }}
  {{- fail "The chart finds its pods by app.kubernetes.io/name. Remove it from podLabels." }}
{{- end }}
{{- if and (hasKey .config "shard-replicas") (ne .mode "placed") }}
  {{- fail "config.shard-replicas needs mode=placed." }}
{{- end }}
{{- $advice := dict
  "join|site" "Use the values join and site"
  "port|metrics-port|dir|node-id|cluster-(peers|port|announce-ip)" "Remove it"
  "requirepass|cluster-secret(-file)?|user|aclfile" "Use the values of auth"
  "tls-(port|cluster|cert-file|key-file|ca-cert-file)" "Use the values of tls"
  "backup-(url|role|key-file)" "Use the values of backup"
  "cluster-encryption" "Use encryptNodes"
  "include" "Use configSecret"
  "memory-only" "Use kind"
  "sharding" "Use mode"
  "zone" "Use spread.zones" }}
{{- range $name, $_ := .config }}
{{- range $pattern, $text := $advice }}
  {{- if regexMatch (printf "^(%s)$" $pattern) $name }}{{ fail (printf "The chart manages config.%s. %s." $name $text) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
