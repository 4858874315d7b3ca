# The Prometheus of compose.yml.
global:
  scrape_interval: 5s
  evaluation_interval: 5s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: mqb
    # The name of the service has one address for each container, also after --scale.
    dns_sd_configs:
      - {names: [mqbd], type: A, port: 9090, refresh_interval: 5s}
