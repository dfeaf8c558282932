# Private images, and snapshots that move through a registry.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
imagePullSecrets: [{name: pull}]
worker:
  registry:
    repository: registry.example.com/ci/snapshots
    credentials:
      - {registry: registry.example.com, username: ci, password: "quote\"and:colon"}
      - {registry: "mirror.example.org:5000", username: reader, password: other}
tests: {stepImage: "registry.example.com/busybox:1.37"}
