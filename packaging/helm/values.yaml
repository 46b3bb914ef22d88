# The manual is docs/kubernetes.md.

image:
  repository: tinykv
  tag: local
  pullPolicy: IfNotPresent

global:
  # A registry for all images, such as mirror.example.com. It replaces the registry in image.repository. A parent chart can set it.
  imageRegistry: ""

# Keeps the feature level after an upgrade of the image, so that you can return to the previous release. false finalizes the upgrade.
holdUpgrade: false

# The number of nodes: 1, or 3 and more. A single node stays single.
replicas: 3

# store     loses no acknowledged write, and may be larger than memory
# queue     the same settings, for jobs, locks and counters
# sessions  syncs once a second: if two machines lose power together, that second is lost
# cache     keeps keys in memory only, and evicts them. If two nodes crash together, it may go on empty
kind: store

# unsharded, sharded, or placed with three copies of each key. Only a placed cluster holds more data with more nodes.
mode: unsharded

# The name of this release's site, if the cluster has a standby site. See docs/standby.md.
site: ""
# Makes this release the standby site of another one: the host names of that release's first three pods.
join: []

# The memory of a pod, in Mi or Gi. maxmemory is half of it; for a cache, four fifths of all but 200Mi.
memory: 1Gi
# The CPU request of a node.
cpu: 250m
# The CPU limit of every container, including those of the Jobs. Empty means no limit, because a throttled leader delays all clients.
cpuLimit: ""

persistence:
  size: 10Gi
  # Empty means the default class.
  storageClass: ""

# Directives, such as `notify-keyspace-events: Ex`. They win over those of kind and memory. A list repeats its directive.
# The chart rejects a maxmemory above 80 % of memory.
config: {}
# A Secret whose key tinykv.conf has further directives, such as masterauth.
configSecret: ""

auth:
  # The password of the user default. Empty means a generated one.
  password: ""
  # A Secret of yours with the keys password, cluster-secret, and user-NAME for each user. Argo CD and `helm template` need it.
  existingSecret: ""
  # Users and their rules, such as `shop: "~shop:* +@all -@dangerous"`. The Secret has their passwords.
  users: {}

# Encrypts the links between nodes, without certificates.
encryptNodes: true

tls:
  # Serves TLS on port 6380.
  enabled: false
  # Also closes port 6379, and makes the nodes check each other's certificates.
  only: true
  # Whether clients need a certificate.
  authClients: false
  # A Secret with the keys tls.crt, tls.key and ca.crt. The certificate must be valid for servers and for clients.
  existingSecret: ""
  certManager:
    # Instead of that Secret: a private authority of cert-manager, such as {name: ours, kind: ClusterIssuer}.
    issuerRef: {}
    # Names besides those of the Service and the pods.
    dnsNames: []

backup:
  # Such as s3://bucket/shop. To restore into a new release, set config.restore.
  url: ""
  region: ""
  # The URL of a service other than Amazon's.
  endpoint: ""
  # A Secret with the keys AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # Instead of that Secret: web-identity, container or instance.
  role: ""
  # A Secret whose key backup.key encrypts the backups.
  keySecret: ""

spread:
  # Never two nodes on one machine. Turn it off only for a trial.
  machines: true
  # Spreads the pods evenly over the zones, and the copies of a placed cluster too. Machines need the label topology.kubernetes.io/zone.
  zones: false

metrics:
  # These two need the Prometheus operator. The labels are those by which your Prometheus selects them.
  serviceMonitor: false
  alerts: false
  labels: {}
  # With TLS, Prometheus uses HTTPS, and expects this name in the certificate. The default is the Service, as in tinykv.shop.svc.
  serverName: ""
  # A ConfigMap for Grafana's sidecar. One dashboard shows all releases.
  dashboard: false

networkPolicy:
  enabled: false
  # Who may connect, as in `from` of a NetworkPolicy. The default is all pods of this namespace, and an empty list means nobody.
  clients:
    - podSelector: {}
  # The pods of the other site, which may connect to all ports.
  otherSite: []
  # Who may read the metrics. The default is all pods.
  scrapers:
    - namespaceSelector: {}

service:
  type: ClusterIP
  annotations: {}
  # The networks that may connect to a Service of type LoadBalancer, such as [10.0.0.0/8]. Empty means all networks.
  loadBalancerSourceRanges: []

serviceAccount:
  annotations: {}

# Jobs that check an upgrade, remove surplus nodes, replace pods and set users. Without them, no pod is replaced until you evict it.
# Set it to false for `helm template | kubectl apply`.
hooks: true

# Labels for all objects and pods, but not for selectors or PersistentVolumeClaims. podLabels and metrics.labels take precedence.
# Changing them replaces the pods.
commonLabels: {}

fullnameOverride: ""
clusterDomain: cluster.local
# How long your cluster's DNS caches a name. A pod is not ready sooner, because some nodes may still look for it at its old address.
dnsCacheSeconds: 30

# As in any pod.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
podAnnotations: {}
podLabels: {}
imagePullSecrets: []
nodeSelector: {}
nodeAffinity: {}
tolerations: []
priorityClassName: ""
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
