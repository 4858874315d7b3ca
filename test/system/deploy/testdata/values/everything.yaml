image: {repository: "registry.example.com/mqb", tag: "1.2", pullPolicy: Always}
imagePullSecrets: [{name: registry}]
replicas: 5
routes: |
  # Text stays text: {{ .Values }}
  routes:
    big: {input: {static: "12345678901234567890"}}
secrets: [db, kafka.prod]
coordinator:
  type: etcd
  etcd: {url: "etcd://a:2379,b:2379?ca=/run/etcd/ca.crt", tlsSecret: etcd-client}
tls: {existingSecret: mine}
persistence: {size: 5Gi, storageClass: ssd}
files: {existingClaim: exports}
metrics:
  podMonitor: {enabled: true, labels: {release: prometheus}}
  rules: {enabled: true, labels: {release: prometheus}}
  dashboard: {enabled: true}
drainTimeoutSeconds: 120
extraArgs: [--lease-ttl=5s]
extraEnv: [{name: REGION, value: eu}]
extraVolumes: [{name: schemas, configMap: {name: schemas}}]
extraVolumeMounts: [{name: schemas, mountPath: /schemas}]
serviceAccountName: mqb
podAnnotations: {team: data}
podLabels: {team: data}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a]}]}]
priorityClassName: high
