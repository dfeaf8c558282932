# README.md is generated from this file: the comment above a key describes it.
# `helm upgrade --reuse-values` does not read it, so a template needs its own default for each key that 0.2.0 lacks.

image:
  # The image with the `longshore` binary in its `PATH`. Required. There is no public one: build it.
  repository: ""
  # Empty: the chart's `appVersion`.
  tag: ""
  # `Always`, `IfNotPresent` or `Never`.
  pullPolicy: IfNotPresent
# Secrets with which Kubernetes pulls `image`. The images of steps use `worker.registry`.
imagePullSecrets: []

broker:
  # RabbitMQ 3.10 or newer: `amqp://user:password@host:5672/vhost`. The chart stores the URL in a Secret, and does not
  # install RabbitMQ. This or `existingSecret` is required.
  url: ""
  # An existing Secret that has the URL.
  existingSecret: ""
  # The URL's key in that Secret.
  existingSecretKey: url
  # Fleets with different prefixes can share a broker.
  prefix: longshore

database:
  # Postgres for the journal: `postgres://user:password@host:5432/database`. Required for more than one coordinator.
  # Empty: the journal is a SQLite file on the coordinator's volume. The chart stores the URL in a Secret, and does not
  # install Postgres. Its failover must not lose a confirmed transaction. `helm upgrade` alone cannot add or remove the
  # database: see `docs/guides/kubernetes.md`.
  url: ""
  # An existing Secret that has the URL.
  existingSecret: ""
  # The URL's key in that Secret.
  existingSecretKey: url

auth:
  # The token of clients and workers for the coordinator. The chart stores it in a Secret. This or `existingSecret` is
  # required, since the coordinator listens beyond loopback.
  token: ""
  # An existing Secret that has the token.
  existingSecret: ""
  # The token's key in that Secret.
  existingSecretKey: token
  # Workers get secrets and blobs only for their own attempts, and an account on the broker alone gets none. Turn it on
  # once no worker of 0.2.0 is left.
  strictWorkers: false

tls:
  # An existing Secret with `tls.crt` and `tls.key`, as cert-manager makes it. The certificate must name the Service,
  # `RELEASE-longshore-coordinator`. A renewed one needs no restart. Empty: the coordinator speaks plain HTTP.
  existingSecret: ""
  # The key of its authority's certificate in that Secret. Empty: the image already trusts that authority.
  caKey: ca.crt

secrets:
  # Encrypts the secrets of `longshore secret set`: at least 32 random characters. The chart stores it in a Secret.
  # Without one, the fleet stores no secrets. With another one, all secrets must be set again.
  key: ""
  # An existing Secret that has it.
  existingSecret: ""
  # Its key in that Secret.
  existingSecretKey: secrets-key

# After this many seconds without a message from a worker, the coordinator considers it lost. All processes use this
# value.
leaseSeconds: 30
# How long a coordinator or worker may take to open its store before Kubernetes restarts it. A new version may first
# have to change the tables.
startupSeconds: 600

coordinator:
  # One coordinator leads; the others are standbys and forward requests to it. Use 2 for failover. More than one
  # requires `database`, and gets a PodDisruptionBudget.
  replicas: 1
  # The port of the API, the page and the metrics.
  port: 8080
  # The address at which forges and browsers reach the coordinator, for webhooks and links (`--public-url`). Empty:
  # repositories are polled.
  publicUrl: ""
  # Deletes runs after this time, such as `30d`. Empty: never.
  keep: ""
  # Deletes the oldest runs beyond this size, such as `15GiB`. Empty: never.
  keepBytes: ""
  # Keeps sources, outputs, layers and logs in `s3://BUCKET/PREFIX`. `extraEnv` gives the `AWS_*` variables. With this
  # and `database`, coordinators need no volume. Empty: they are on the volume.
  blobs: ""
  # `Parallel` lets an update replace a coordinator that is not ready; `OrderedReady` does not. Kubernetes cannot change
  # it later. Empty: `Parallel`, but without `database` an existing StatefulSet keeps its policy, and `helm template`
  # and Argo CD, which cannot see one, get `OrderedReady`.
  podManagementPolicy: ""
  persistence:
    # The volume for uploaded sources and logs, and for the journal without `database`. It stays after `helm uninstall`.
    # To change it later, see `docs/guides/kubernetes.md`.
    size: 20Gi
    # Empty: the cluster's default.
    storageClass: ""
    # The mode of the volume that coordinators with a `database` share. `ReadWriteMany` needs a class such as NFS or
    # CephFS. `ReadWriteOnce` is enough if there will never be more than one coordinator.
    accessMode: ReadWriteMany
  # The resources of the coordinator's container.
  resources:
    requests: {cpu: 250m, memory: 128Mi}
    limits: {memory: 1Gi}
  # The nodes on which coordinators may run.
  nodeSelector: {}
  # The taints that they tolerate.
  tolerations: []
  # Further variables, as in a container's `env`. Each flag has one: `--keep-uploads` is `LONGSHORE_KEEP_UPLOADS`.
  extraEnv: []
  service:
    # The type of the coordinator's Service.
    type: ClusterIP

# Each pool runs at most one worker on a node, beside the node's Docker Engine. Your list replaces this one: a pool
# needs `name` and `slots`, and gets no `resources` unless it states them.
pools:
  # What a step names as its `pool`.
  - name: default
    # How many steps a worker runs at once.
    slots: 4
    # What the `memory` of a worker's steps may add up to, such as `60GiB`. Empty: all of the node's, also what pods use.
    hostMemory: ""
    # What their `cpus` may add up to. 0: the node's cores.
    hostCpus: 0
    # The devices of each node, for steps with `gpus`: CDI names, indices or UUIDs. Kubernetes must not give them to pods.
    gpus: []
    # Lets pipelines start privileged services, such as a Docker Engine. Whoever can submit a run is then root on these
    # nodes.
    allowPrivileged: false
    # The limits of a step that names none, such as `{memory: 2GiB, cpus: 1, pids: 1024, disk: 10GiB}`. What is missing
    # here comes from `maxLimits`.
    defaultLimits: {}
    # The most that a step may ask for, written likewise.
    maxLimits: {}
    # What steps with `network: internet` or `allow` may reach although it is not public, such as a package mirror: a
    # list of `NAME[:PORT]`, `ADDRESS[:PORT]` or `ADDRESS/BITS`.
    networkAllow: []
    # What they never reach. If your nodes have public addresses, list them: a pod does not know them.
    networkDeny: []
    # Runs steps under this runtime of the Engine, such as `runsc`: see `docs/guides/untrusted.md`. Empty: the Engine's own.
    runtime: ""
    # When to pull the images of steps that set no `pull`: `missing`, `always`, or an age such as `12h`. Empty: `missing`.
    pull: ""
    # The pool's nodes. Each needs a Docker Engine.
    nodeSelector: {}
    # The taints that its workers tolerate.
    tolerations: []
    # The resources of the worker alone. Steps run in the Engine, where Kubernetes does not count them.
    resources:
      requests: {cpu: 100m, memory: 64Mi}
      limits: {memory: 512Mi}
    autoscaling:
      # False: a DaemonSet, with a worker on each of the pool's nodes. True: a Deployment that KEDA scales by how long
      # steps have waited, with a PodDisruptionBudget. `minReplicas`, `maxReplicas`, `waitSeconds` and
      # `scaleInAfterSeconds` beside this key replace those of `autoscaling` for this pool.
      enabled: false

worker:
  # The port of a worker's metrics and probes.
  metricsPort: 9464
  caCert:
    # A Secret with CA certificates in PEM that all steps and sandboxes trust. A worker reads it when it starts.
    existingSecret: ""
    # The key of the certificates in that Secret.
    existingSecretKey: ca.crt
  docker:
    # The Engine's socket on the node, not a link to it. Workers mount its directory, because a restarted Engine makes
    # a new socket. Write access to it means root on the node, so use dedicated nodes.
    socket: /var/run/docker.sock
    # The Engine's data directory, mounted read-only. Empty: workers do not see how full the disk is, and pack layers
    # with `docker save`.
    dataRoot: /var/lib/docker
    # The `root` of the Engine's containerd, where the containerd image store has its layers. Mounted read-only, and
    # only with `dataRoot`. Empty: on that store workers reuse no container for a sibling, and miss a deleted layer.
    containerdRoot: /var/lib/containerd
  registry:
    # Snapshots move between nodes through this repository, such as `registry.example.com/ci/snapshots`. Empty: through
    # the coordinator.
    repository: ""
    # Logins for that repository and for the images of steps: a list of `{registry, username, password}`. The chart
    # stores them in a Secret.
    credentials: []
    # An existing Secret that has the logins, as `kubectl create secret docker-registry` makes it. Workers read it at
    # each pull, so a changed one needs no restart.
    existingSecret: ""
    # The key of Docker's `config.json` in that Secret.
    existingSecretKey: .dockerconfigjson
  # Lets the worker see all processes of its node, and signal them as root. Access to the Engine's socket already allows
  # as much. Workers identify supervisors by their process ids. Without this they use none: no container is parked, no
  # step survives a restart of its worker, and `exclusive` steps are refused.
  hostPID: true
  # Gives the worker `CAP_SYS_ADMIN`, with which it sees what a step has changed. Siblings can then use one container
  # after each other, which saves 100 to 200 ms each. Needs `hostPID` and `docker.dataRoot`.
  reuseContainers: false
  # A directory on the node for the worker's id, records and spool. A restarted worker adopts its steps from there.
  stateHostPath: /var/lib/longshore
  # Seconds from SIGTERM, when the worker stops taking jobs, to SIGKILL. Running steps get all but 25 of them to finish.
  # Then the worker hands back the others and commits parked containers.
  terminationGracePeriodSeconds: 60
  # How many workers of a pool an update drains at once: a number or a percentage. In a scaled pool it also limits
  # evictions.
  maxUnavailable: 1
  # Further variables, as in a container's `env`. Each flag has one: `--disk-high` is `LONGSHORE_DISK_HIGH`.
  extraEnv: []

autoscaling:
  # The fewest workers of a scaled pool. 0 lets it scale to zero.
  minReplicas: 1
  # The most workers of a scaled pool. Each needs a node of its own.
  maxReplicas: 10
  # The pool grows while its oldest ready step has waited longer than this.
  waitSeconds: 30
  # The pool shrinks once waits have been shorter for this many seconds, at most 3600.
  scaleInAfterSeconds: 900
  prometheus:
    # The Prometheus that scrapes the coordinator, which KEDA asks. Required for a scaled pool.
    url: ""
    # Label matchers for the series of this release's coordinators, such as `job="ci"`. Empty: by `namespace` and `pod`,
    # as the PodMonitor labels them.
    selector: ""
    # How KEDA signs in to Prometheus, such as `bearer` or `basic`. Empty: not at all.
    authModes: ""
    # KEDA's TriggerAuthentication with the credentials for that: `{name: NAME}`.
    authenticationRef: {}

metrics:
  # `prometheus.io/*` annotations on the workers' pods. The coordinator's metrics need the token, which annotations
  # cannot have: use the PodMonitor or your own scrape job for them.
  annotations: true
  podMonitor:
    # A PodMonitor of coordinators and workers, for the Prometheus operator.
    enabled: false
    # The time between two scrapes.
    interval: 15s
    # The labels by which your Prometheus selects PodMonitors.
    labels: {}
  alerts:
    # The alert rules as a PrometheusRule, for the Prometheus operator.
    enabled: false
    # The labels by which your Prometheus selects rules.
    labels: {}
  dashboard:
    # The dashboards as a ConfigMap, for Grafana's sidecar.
    enabled: false
    # The labels by which the sidecar selects ConfigMaps.
    labels: {grafana_dashboard: "1"}

tests:
  # The pod of `helm test`, which runs a step in each pool.
  enabled: true
  # The image of those steps. It needs `/bin/sh`.
  stepImage: busybox:1.37
  # The test fails after this time, for example if a pool has no worker. Keep it below the `--timeout` of `helm test`.
  timeoutSeconds: 240

serviceAccount:
  # For a cloud's workload identity, say. Coordinator and workers do not use the Kubernetes API.
  annotations: {}
