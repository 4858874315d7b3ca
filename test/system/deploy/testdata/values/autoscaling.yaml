replicas: 2
autoscaling: {enabled: true, maxReplicas: 6}
coordinator:
  type: etcd
  etcd: {url: "etcd://etcd:2379"}
metrics:
  podMonitor: {enabled: true}
