# Two coordinators, with Postgres and a key for secrets.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
database: {url: "postgres://longshore:s3cret@postgres:5432/longshore"}
secrets: {key: a-key-of-at-least-thirty-two-characters}
coordinator:
  replicas: 2
  keep: 30d
  keepSandboxes: 1d
  keepBytes: 15GiB
  persistence: {size: 100Gi, storageClass: nfs}
