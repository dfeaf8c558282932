# The image with the `longshore` binary. There is no public one yet: build it and set its name here.
image:
  repository: ""
  tag: ""            # default: the chart's appVersion
  pullPolicy: IfNotPresent
imagePullSecrets: []

# RabbitMQ 3.10 or newer, with quorum queues. The chart does not install it.
broker:
  # amqp://user:password@host:5672/vhost. The chart stores it in a Secret.
  url: ""
  # Alternatively, an existing Secret that has it under this key.
  existingSecret: ""
  existingSecretKey: url
  # Fleets with different prefixes can share a broker.
  prefix: longshore

# Postgres for the journal. Required for more than one coordinator. Without it the journal is a SQLite file on the
# coordinator's volume. The chart does not install Postgres. If it has a failover, that must not lose a confirmed
# transaction.
#
# Adding or removing the database in an existing release starts an empty journal on another volume, and changes fields
# that Kubernetes does not allow to change: `helm upgrade` fails. To do it, wait until all runs have ended, scale the
# coordinator to 0, run `kubectl delete statefulset FULLNAME-coordinator`, and upgrade. The old volume stays until you
# delete its claim.
database:
  # postgres://user:password@host:5432/database. The chart stores it in a Secret.
  url: ""
  # Alternatively, an existing Secret that has it under this key.
  existingSecret: ""
  existingSecretKey: url

# The token of clients and workers for the coordinator. Required, since the coordinator listens beyond loopback.
auth:
  token: ""
  existingSecret: ""
  existingSecretKey: token

# The key that encrypts the secrets of `longshore secret set`: at least 32 random characters. Without one, the fleet
# stores no secrets. With another one, all secrets must be set again.
secrets:
  # The chart stores it in a Secret.
  key: ""
  # Alternatively, an existing Secret that has it under this key.
  existingSecret: ""
  existingSecretKey: secrets-key

# After this many seconds without a message from a worker, the coordinator considers it lost. All processes use this
# value.
leaseSeconds: 30

coordinator:
  # One coordinator leads; the others are standbys and forward requests to it (P21). Use 2 for failover. More than one
  # requires `database`.
  replicas: 1
  port: 8080
  # Deletes runs after this time (30d), and the oldest beyond this size (15GiB). Empty: never.
  keep: ""
  keepBytes: ""
  persistence:
    size: 20Gi
    # With `database`, all coordinators share one volume (ReadWriteMany: NFS, CephFS …) for uploaded sources and logs.
    storageClass: ""
  resources:
    requests: {cpu: 250m, memory: 128Mi}
    limits: {memory: 1Gi}
  nodeSelector: {}
  tolerations: []
  service:
    type: ClusterIP

# Each pool runs a worker on each of its nodes, beside the node's Docker Engine.
pools:
  - name: default
    slots: 4
    # Lets pipelines start privileged services, such as a Docker Engine. Whoever can submit a run is then root on these
    # nodes.
    allowPrivileged: false
    nodeSelector: {}
    tolerations: []
    resources:
      requests: {cpu: 100m, memory: 64Mi}
      limits: {memory: 512Mi}

worker:
  metricsPort: 9464
  docker:
    # The Engine's socket on the node. Write access to it means root on the node, so use dedicated nodes.
    socket: /var/run/docker.sock
    # The Engine's data directory, mounted read-only. Empty: workers do not see how full the disk is, and pack layers
    # with `docker save`.
    dataRoot: /var/lib/docker
  # Lets the worker see all processes of its node, and signal them as root. Access to the Engine's socket already allows
  # as much. Workers identify supervisors by their process ids. Without this they use none: no container is parked, no
  # step survives a restart of its worker, and `exclusive` steps are refused.
  hostPID: true
  # A directory on the node for the worker's id, records and spool. A restarted worker adopts its steps from there.
  stateHostPath: /var/lib/longshore
  # Seconds from SIGTERM, when the worker stops taking jobs, to SIGKILL. Running steps get all but 25 of them to finish
  # (`--drain`). Then the worker hands back the others and commits parked containers.
  terminationGracePeriodSeconds: 60

metrics:
  # prometheus.io/* annotations on the workers' pods. The coordinator's metrics need the token, which annotations cannot
  # have: use the PodMonitor or your own scrape job for them.
  annotations: true
  # For the Prometheus operator.
  podMonitor:
    enabled: false
    interval: 15s
    labels: {}
  # Alert rules, for the Prometheus operator.
  alerts:
    enabled: false
    labels: {}
  # The dashboard as a ConfigMap, for Grafana's sidecar.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

serviceAccount:
  # Coordinator and workers do not use the Kubernetes API.
  annotations: {}
