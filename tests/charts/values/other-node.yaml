# A node with other paths, and whatever else can be changed or turned off.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
leaseSeconds: 60
startupSeconds: 3600
coordinator:
  port: 7420
  podManagementPolicy: Parallel
  service: {type: LoadBalancer}
  nodeSelector: {example.com/role: control}
  tolerations: [{key: example.com/control, operator: Exists}]
  extraEnv: [{name: LONGSHORE_LIMIT, value: runs=100}]
worker:
  metricsPort: 9000
  docker: {socket: /srv/engine/run/engine.sock, dataRoot: ""}
  hostPID: false
  stateHostPath: /srv/longshore
  terminationGracePeriodSeconds: 10
  extraEnv: [{name: LONGSHORE_DISK_HIGH, value: "80"}]
tests: {enabled: false}
serviceAccount: {annotations: {example.com/role: longshore}}
