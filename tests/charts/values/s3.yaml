# Two coordinators with Postgres and a bucket, and so without a volume.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
database: {url: "postgres://longshore:s3cret@postgres:5432/longshore"}
coordinator:
  replicas: 2
  blobs: s3://ci/longshore
  extraEnv: [{name: AWS_REGION, value: eu-central-1}]
