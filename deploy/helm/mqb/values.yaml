# docs/operation/deploy.md explains the common cases.

image:
  repository: mqb
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

replicas: 3

# Keeps as many pods as the work can use, from replicas to maxReplicas. It needs the coordinator etcd.
# After 15 minutes with less work, it removes one pod every 5 minutes. When you turn it on, Kubernetes
# may go down to one pod for a moment.
#
# Add this rule to the externalRules of prometheus-adapter (rules.external in its chart):
#
#   - seriesQuery: mqb_nodes_wanted{namespace!=""}
#     resources: {overrides: {namespace: {resource: namespace}}}
#     metricsQuery: max(<<.Series>>{<<.LabelMatchers>>})
#
# The metric needs the labels namespace and app_kubernetes_io_instance. metrics.podMonitor adds them.
autoscaling:
  enabled: false
  maxReplicas: 10

# The text of a routes file: --set-file routes=routes.yaml. A change restarts no pod.
routes: ""
# Or the name of your own ConfigMap with the key routes.yaml.
existingRoutes: ""

# Names of Secrets. A route refers to a key as ${secret:file:/run/secrets/NAME/KEY}.
secrets: []

coordinator:
  # raft runs inside the nodes. etcd is a cluster that you already have.
  type: raft
  etcd:
    # For example, etcd://etcd-0.etcd:2379,etcd-1.etcd:2379,etcd-2.etcd:2379
    url: ""
    # Or a Secret with the URL in the key url, if that has a password.
    existingSecret: ""
    # A Secret with certificates. The URL names them as ?ca=/run/etcd/ca.crt&cert=…&key=…
    tlsSecret: ""

tls:
  # A Secret with ca.crt, tls.crt and tls.key. The certificate needs the names mqbd and localhost,
  # and the usages "server auth" and "client auth". `mqbd certificates` makes such files.
  # By default, the chart creates one. It keeps it in upgrades, but not with `helm template`.
  existingSecret: ""

# The state of each node, at /data. The coordinator raft needs it.
persistence:
  enabled: true
  size: 1Gi
  storageClass: ""

files:
  # A ReadWriteMany claim for the files of routes. All nodes mount it at /files.
  existingClaim: ""

metrics:
  # Serves /metrics on port 9090, without authentication.
  enabled: true
  # The annotations prometheus.io/scrape and prometheus.io/port.
  annotations: true
  # For the Prometheus Operator. Its selectors may need labels, such as release: prometheus.
  podMonitor:
    enabled: false
    interval: 15s
    labels: {}
  rules:
    enabled: false
    labels: {}
  # A ConfigMap for the sidecar of Grafana.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

# The limit for messages in memory.
memory: 128MiB
# The most partitions that one pod runs, also while others are down. It only affects the limit auto.
partitionsPerNode: 200
# The partitions of all pods together. Each pod keeps track of them. It only affects the limit auto.
partitionsInCluster: 0
resources:
  requests: {cpu: 250m, memory: 192Mi}
  # auto is memory, plus 96Mi, plus 160Ki for each partition of a pod and 5.5Ki for each other one, and at least 256Mi.
  # If you set a size, leave as much room.
  limits: {memory: auto}

# How long a pod may take to hand over its partitions when it stops.
drainTimeoutSeconds: 30

# More flags of mqbd, such as --lease-ttl=5s or --allow-env=REGION.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

serviceAccountName: ""
podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
