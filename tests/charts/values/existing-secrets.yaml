# No secret passes through helm.
image: {repository: registry.example.com/longshore, tag: nightly, pullPolicy: Always}
broker: {existingSecret: rabbitmq, existingSecretKey: uri, prefix: ci}
database: {existingSecret: postgres, existingSecretKey: uri}
auth: {existingSecret: vault, existingSecretKey: admin}
secrets: {existingSecret: vault, existingSecretKey: ci}
worker:
  registry: {existingSecret: logins}
metrics:
  podMonitor: {enabled: true}
