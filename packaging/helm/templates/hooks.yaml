{{- /* Two Jobs around each upgrade and rollback: files/before.sh and files/after.sh. Their account is a hook too, and ends with them. */}}
{{- if .Values.hooks }}
{{- $name := include "tinykv.name" . }}
{{- $events := dict "before" "pre-upgrade,pre-rollback" "after" "post-upgrade,post-rollback" }}
{{- if .Values.auth.users }}{{ $_ := set $events "after" (print "post-install," $events.after) }}{{ end }}
{{- /*
Argo CD needs a third Job, files/unblock.sh, and renders every sync as an installation. Helm never runs that Job: it takes the
post-upgrade hooks from the rendering of the upgrade.
*/}}
{{- if .Release.IsInstall }}{{ $_ := set $events "unblock" "post-upgrade" }}{{ end }}
{{- $phases := dict "before" "PreSync" "unblock" "Sync" "after" "PostSync" }}
{{- $policy := "before-hook-creation,hook-succeeded" }}
{{- $account := dict "name" (print $name "-hook") "annotations" (dict "argocd.argoproj.io/hook" "PreSync,Sync,PostSync"
  "helm.sh/hook" (print $events.before "," $events.after) "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" $policy) }}
{{- with .Values.commonLabels }}{{ $_ := set $account "labels" . }}{{ end }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $account }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $account }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get, patch]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], resourceNames: [{{ $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list]}
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    resourceNames:
      {{- range until (int .Values.replicas) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $account }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hook}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-hook}
{{- range $step, $when := $events }}
{{- with $ }}
---
# Do not pass this Job to kubectl apply, which would start it at the wrong time. Render with --set hooks=false instead.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-{{ $step }}
  {{- include "tinykv.labels" . }}
  annotations:
    argocd.argoproj.io/hook: {{ get $phases $step }}
    helm.sh/hook: {{ $when }}
    helm.sh/hook-delete-policy: {{ $policy }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # If its machine is drained, it goes on elsewhere.
  podFailurePolicy:
    rules:
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{ include "tinykv.selector" . }}-hook
        {{- with include "tinykv.labelsWith" (list . .Values.podLabels) | fromJson }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}-hook
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      {{- include "tinykv.pod" . | nindent 6 }}
      {{- with .Values.nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      containers:
        - name: {{ $step }}
          {{- include "tinykv.script" (list . "api" "cluster" "pods" $step) | nindent 10 }}
          args:
            {{- if eq $step "before" }}
            {{- include "tinykv.directives" . | trim | nindent 12 }}
            {{- else if eq $step "after" }}
            {{- range $user, $rules := .Values.auth.users }}{{ if $rules }}
            - {{ printf "%s %s" $user $rules | replace "\n" " " | replace "$" "$$" | quote }}
            {{- end }}{{ end }}
            {{- end }}
          env:
            - {name: NAME, value: {{ $name }}}
            - {name: REPLICAS, value: {{ quote .Values.replicas }}}
            - {name: IMAGE, value: {{ include "tinykv.image" . | quote }}}
            - {name: MODE, value: {{ .Values.mode }}}
            - {name: TLS, value: {{ include "tinykv.tls" . }}}
            - {name: PASSWORD_HASH, value: {{ include "tinykv.passwordHash" . | quote }}}
            - {name: CLAIM, value: {{ include "tinykv.claim" . | fromYaml | toJson | quote }}}
          volumeMounts:
            - {name: secrets, mountPath: /etc/tinykv, readOnly: true}
            - {name: tls, mountPath: /etc/tinykv-tls, readOnly: true}
      # Before an upgrade, the Secrets that it brings do not exist yet.
      volumes:
        - {name: secrets, secret: {secretName: {{ include "tinykv.secret" . | quote }}, optional: {{ ne $step "after" }}}}
        - {name: tls, secret: {secretName: {{ include "tinykv.tlsSecret" . | quote }}, optional: {{ or (ne $step "after") (not .Values.tls.enabled) }}}}
{{- end }}
{{- end }}
{{- end }}
