{{- $name := include "tinykv.name" . }}
{{- $needsZone := include "tinykv.needsZone" . }}
{{- /* Secrets, by the names of their volumes. */}}
{{- $mounted := dict "config" .Values.configSecret "backup" .Values.backup.keySecret }}
{{- if .Values.tls.enabled }}{{ $_ := set $mounted "tls" (include "tinykv.tlsSecret" .) }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "tinykv.labels" . }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  {{- /* The hooks set this themselves, for as long as an upgrade takes. */}}
  {{- if not .Values.hooks }}
  # A rolling update ignores the disruption budget, and may stop a pod while another one is down. Run kubernetes-upgrade instead.
  updateStrategy:
    type: OnDelete
  {{- else }}
  # The chart's Jobs make upgrades safe. For kubectl apply, render with --set hooks=false: --no-hooks is not enough.
  {{- end }}
  selector:
    matchLabels:
      {{ include "tinykv.selector" . }}
  template:
    metadata:
      labels:
        {{ include "tinykv.selector" . }}
        {{- if .Values.tls.enabled }}
        tinykv/tls: {{ include "tinykv.tls" . }}
        {{- end }}
        {{- with include "tinykv.labelsWith" (list . .Values.podLabels) | fromJson }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- if or .Values.podAnnotations .Values.auth.password }}
      annotations:
        {{- with include "tinykv.passwordHash" . }}
        tinykv/password-hash: {{ quote . }}
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
      {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "tinykv.pod" . | nindent 6 }}
      # Keep it far below a node pool's limit for drains. Karpenter ignores the disruption budget for a pod whose period does not fit.
      terminationGracePeriodSeconds: 300
      {{- if or .Values.spread.machines .Values.nodeAffinity }}
      affinity:
        {{- with .Values.nodeAffinity }}
        nodeAffinity: {{ toJson . }}
        {{- end }}
        {{- if .Values.spread.machines }}
        # Never two nodes on one machine. A pod waits until a machine is free.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{ include "tinykv.selector" . }}
        {{- end }}
      {{- end }}
      {{- if .Values.spread.zones }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              {{ include "tinykv.selector" . }}
      {{- end }}
      {{- if $needsZone }}
      initContainers:
        - name: zone
          {{- include "tinykv.script" (list . "api" "zone") | nindent 10 }}
          env:
            - {name: MACHINE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          volumeMounts:
            - {name: zone, mountPath: /etc/tinykv-zone}
      {{- end }}
      containers:
        - name: tinykv
          {{- include "tinykv.container" . | nindent 10 }}
          args:
            {{- include "tinykv.directives" . | trim | nindent 12 }}
            {{- /* A single node has no use for the secret, and would wait for RAFT.CLUSTER INIT with it. */}}
            {{- if gt (int .Values.replicas) 1 }}
            - --cluster-secret-file
            - /etc/tinykv/cluster-secret
            {{- end }}
            {{- with .Values.backup.url }}
            - {{ print "--backup-url=" . | include "tinykv.literal" }}
            {{- end }}
            {{- with .Values.backup.role }}
            - --backup-role={{ . }}
            {{- end }}
            {{- if .Values.backup.keySecret }}
            - --backup-key-file=/etc/tinykv-backup/backup.key
            {{- end }}
            {{- if $needsZone }}
            - --include=/etc/tinykv-zone/tinykv.conf
            {{- end }}
            {{- if .Values.configSecret }}
            - --include=/etc/tinykv-config/tinykv.conf
            {{- end }}
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- /* No pod joins a single node. */}}
            {{- if gt (int .Values.replicas) 1 }}
            - name: TINYKV_STATEFULSET
              value: {{ $name }}
            {{- end }}
            - {name: TINYKV_SELF_REPAIR, value: "yes"}
            - {name: TINYKV_CLUSTER_ENCRYPTION, value: {{ ternary "no" "yes" (not .Values.encryptNodes) | quote }}}
            # The initial members. Never change the list after the first start. Further pods join by themselves.
            - name: TINYKV_HOSTS
              value: >-
                {{- range until (min 3 .Values.replicas | int) }}
                {{ $name }}-{{ . }}.{{ $name }}-nodes.$(NAMESPACE).svc
                {{- end }}
            {{- with .Values.join }}
            - {name: TINYKV_JOIN, value: {{ join " " . | quote }}}
            {{- end }}
            - name: TINYKV_PASSWORD_FILE
              value: /etc/tinykv/password
            {{- if .Values.tls.enabled }}
            - {name: TINYKV_TLS_DIR, value: /etc/tinykv-tls}
            - {name: TINYKV_TLS_ONLY, value: {{ ternary "yes" "no" .Values.tls.only | quote }}}
            {{- end }}
            {{- with .Values.backup.region }}
            - {name: AWS_REGION, value: {{ quote . }}}
            {{- end }}
            {{- with .Values.backup.endpoint }}
            - {name: AWS_ENDPOINT_URL_S3, value: {{ include "tinykv.literal" . }}}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.backup.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            {{- range $name, $port := include "tinykv.clientPorts" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: peer, containerPort: 16379}
            - {name: metrics, containerPort: 9121}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 900
            terminationGracePeriodSeconds: 60
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            {{- if and .Values.dnsCacheSeconds (gt (int .Values.replicas) 1) }}
            # Until DNS caches expire, the leader may be the only node that reaches a new pod. The next pod must not stop before.
            initialDelaySeconds: {{ .Values.dnsCacheSeconds }}
            {{- end }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # The Service needs a moment to stop sending new clients here.
            preStop:
              exec:
                command: [sleep, "3"]
          resources:
            requests: {cpu: {{ .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}{{ with .Values.cpuLimit }}, cpu: {{ . }}{{ end }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/tinykv, readOnly: true}
            {{- range $volume, $secret := $mounted }}{{ if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/tinykv-{{ $volume }}, readOnly: true}
            {{- end }}{{ end }}
            {{- if $needsZone }}
            - {name: zone, mountPath: /etc/tinykv-zone, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: secrets, secret: {secretName: {{ include "tinykv.secret" . | quote }}}}
        {{- range $volume, $secret := $mounted }}{{ if $secret }}
        - {name: {{ $volume }}, secret: {secretName: {{ quote $secret }}}}
        {{- end }}{{ end }}
        {{- if $needsZone }}
        - {name: zone, emptyDir: {}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "tinykv.claim" . | nindent 8 }}
