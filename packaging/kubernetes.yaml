# Three nodes or more, without Helm. They need an image, and the Secret tinykv with the keys password and cluster-secret.
# Write every change into your copy of this file: kubectl apply undoes all others. Keep maxmemory at half of the memory limit.
# See docs/kubernetes.md. packaging/chart makes this file from packaging/helm.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tinykv
spec:
  maxUnavailable: 1
  # Otherwise two pods that crash would block every drain, and the upgrade that mends them.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: tinykv
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tinykv
---
# A pod that stops reads the number of replicas, to tell a scale-down from a restart.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tinykv
rules:
  - {apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [tinykv], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tinykv
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tinykv}
subjects:
  - {kind: ServiceAccount, name: tinykv}
---
# For clients. Any node that is ready serves any command.
apiVersion: v1
kind: Service
metadata:
  name: tinykv
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: tinykv
  ports:
    - {name: client, port: 6379, targetPort: client}
---
# Gives the nodes their names. They must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: tinykv-nodes
  labels:
    app.kubernetes.io/name: tinykv
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: tinykv
  ports:
    - {name: client, port: 6379, targetPort: client}
    - {name: peer, port: 16379, targetPort: peer}
    - {name: metrics, port: 9121, targetPort: metrics}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tinykv
spec:
  replicas: 3
  serviceName: tinykv-nodes
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  # A rolling update ignores the disruption budget, and may stop a pod while another one is down. Run kubernetes-upgrade instead.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      app.kubernetes.io/name: tinykv
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tinykv
    spec:
      serviceAccountName: tinykv
      enableServiceLinks: false
      securityContext:
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 999
        runAsNonRoot: true
        runAsUser: 999
        seccompProfile:
          type: RuntimeDefault
      # Keep it far below a node pool's limit for drains. Karpenter ignores the disruption budget for a pod whose period does not fit.
      terminationGracePeriodSeconds: 300
      affinity:
        # Never two nodes on one machine. A pod waits until a machine is free.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: tinykv
      containers:
        - name: tinykv
          image: tinykv:local
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          args:
            - --maxmemory
            - "512mb"
            - --cluster-secret-file
            - /etc/tinykv/cluster-secret
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: TINYKV_STATEFULSET
              value: tinykv
            - {name: TINYKV_SELF_REPAIR, value: "yes"}
            - {name: TINYKV_CLUSTER_ENCRYPTION, value: "yes"}
            # The initial members. Never change the list after the first start. Further pods join by themselves.
            - name: TINYKV_HOSTS
              value: >-
                tinykv-0.tinykv-nodes.$(NAMESPACE).svc
                tinykv-1.tinykv-nodes.$(NAMESPACE).svc
                tinykv-2.tinykv-nodes.$(NAMESPACE).svc
            - name: TINYKV_PASSWORD_FILE
              value: /etc/tinykv/password
          ports:
            - {name: client, containerPort: 6379}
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
            # Until DNS caches expire, the leader may be the only node that reaches a new pod. The next pod must not stop before.
            initialDelaySeconds: 30
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          lifecycle:
            # The Service needs a moment to stop sending new clients here.
            preStop:
              exec:
                command: [sleep, "3"]
          resources:
            requests: {cpu: 250m, memory: 1Gi}
            limits: {memory: 1Gi}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/tinykv, readOnly: true}
      volumes:
        - {name: secrets, secret: {secretName: "tinykv"}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
