replicas: 2
coordinator:
  type: etcd
  etcd: {existingSecret: etcd}
persistence: {enabled: false}
extraArgs: [--allow-env=REGION]
extraEnv: [{name: REGION, value: eu}]
