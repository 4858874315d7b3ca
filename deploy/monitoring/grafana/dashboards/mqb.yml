apiVersion: 1
providers:
  - name: mqb
    type: file
    options: {path: /etc/grafana/dashboards}
