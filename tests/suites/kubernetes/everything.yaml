# Values that turn on every part of the templates. They are only rendered.
replicas: 6
mode: placed
cpu: 2
persistence: {size: 1Ti, storageClass: fast}
config: {notify-keyspace-events: Ex}
configSecret: directives
auth: {password: secret, users: {shop: "~shop:* +@all"}}
tls: {enabled: true, certManager: {issuerRef: {name: ours, kind: ClusterIssuer}, dnsNames: [kv.example.com]}}
backup: {url: "s3://bucket/shop", region: eu-central-1, endpoint: "https://s3.example.com", role: web-identity, keySecret: key}
spread: {zones: true}
metrics: {serviceMonitor: true, alerts: true, dashboard: true, labels: {release: prometheus}}
networkPolicy: {enabled: true, scrapers: []}
service: {type: LoadBalancer, annotations: {team: shop}}
serviceAccount: {annotations: {team: shop}}
podAnnotations: {team: shop}
podLabels: {team: shop}
imagePullSecrets: [{name: registry}]
nodeSelector: {pool: data}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms: [{matchExpressions: [{key: spot, operator: DoesNotExist}]}]
tolerations: [{key: data, operator: Exists}]
priorityClassName: high
extraEnv: [{name: AWS_TIMEOUT, value: "60"}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /mnt}]
