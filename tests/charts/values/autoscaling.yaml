# A fixed pool, a scaled one, and one that scales to zero.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
pools:
  - {name: fixed, slots: 2}
  - {name: default, slots: 4, autoscaling: {enabled: true}}
  - name: gpu
    slots: 1
    autoscaling: {enabled: true, minReplicas: 0, maxReplicas: 3, waitSeconds: 120, scaleInAfterSeconds: 3600}
autoscaling:
  prometheus:
    url: https://prometheus.example.com
    authModes: bearer
    authenticationRef: {name: prometheus}
