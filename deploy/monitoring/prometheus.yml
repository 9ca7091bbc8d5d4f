# A configuration for the cluster of ../compose.yaml, for a Prometheus on its network. Elsewhere, change the targets.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: ancho
    static_configs:
      - targets: [scheduler-1:9090, scheduler-2:9090, scheduler-3:9090, executor-1:9090, executor-2:9090, executor-3:9090]
