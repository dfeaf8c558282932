global:
  # The same as timeInterval in grafana-datasource.yaml.
  scrape_interval: 10s
  evaluation_interval: 10s

rule_files: [alerts.yaml]

scrape_configs:
  # Only the coordinator asks for a token.
  - job_name: longshore-coordinator
    authorization: {credentials_file: token}
    # From compose.yaml, since tls.yaml changes its scheme.
    file_sd_configs:
      - files: [coordinator.json]
  - job_name: longshore-worker
    static_configs:
      - targets: ["worker-1:7420", "worker-2:7420"]
  - job_name: rabbitmq
    static_configs:
      - targets: ["rabbitmq:15692"]
