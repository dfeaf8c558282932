# For the Prometheus operator and Grafana's sidecar.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
metrics:
  annotations: false
  podMonitor: {enabled: true, interval: 30s, labels: {release: prometheus}}
  alerts: {enabled: true, labels: {release: prometheus}}
  dashboard: {enabled: true}
