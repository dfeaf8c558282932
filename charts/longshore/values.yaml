# README.md is generated from this file: the comment above a key describes it. `helm upgrade --reuse-values` does not
# read this file, so a template needs its own default for each key that was added after version 0.2.0 of the chart.

image:
  # The image with the `longshore` binary in its `PATH`. This value is required. There is no public image, so build your
  # own.
  repository: ""
  # The image tag. If empty, the chart's `appVersion` is used.
  tag: ""
  # The image pull policy: `Always`, `IfNotPresent` or `Never`.
  pullPolicy: IfNotPresent
# Secrets with which Kubernetes pulls `image`. The images of steps use `worker.registry`.
imagePullSecrets: []
# Whether `helm install` fails at once if every node has a taint that keeps the coordinator away. The user who installs
# must be allowed to list nodes.
checkNodes: false

broker:
  # The URL of RabbitMQ 3.10 or newer: `amqp://user:password@host:5672/vhost`. The chart stores the URL in a Secret, and
  # does not install RabbitMQ. Either this value or `existingSecret` is required.
  url: ""
  # The name of an existing Secret that contains the URL.
  existingSecret: ""
  # The key under which `existingSecret` stores the URL.
  existingSecretKey: url
  # The prefix of the fleet's queue and exchange names. Fleets with different prefixes can share a broker.
  prefix: longshore

database:
  # The URL of the Postgres database that stores the journal: `postgres://user:password@host:5432/database`. Postgres is
  # required for more than one coordinator. If empty, the journal is a SQLite file on the coordinator's volume. The
  # chart stores the URL in a Secret, and does not install Postgres. A Postgres failover must not lose a committed
  # transaction. `helm upgrade` alone cannot add or remove the database: see `docs/guides/kubernetes.md`.
  url: ""
  # The name of an existing Secret that contains the URL.
  existingSecret: ""
  # The key under which `existingSecret` stores the URL.
  existingSecretKey: url

auth:
  # The token with which clients and workers authenticate to the coordinator. The chart stores it in a Secret. Either
  # this value or `existingSecret` is required, since the coordinator is reachable over the network.
  token: ""
  # The name of an existing Secret that contains the token.
  existingSecret: ""
  # The key under which `existingSecret` stores the token.
  existingSecretKey: token
  # If true, workers get secrets and blobs only for their own attempts, and a RabbitMQ account alone gives no access to
  # them. Turn this on once all workers run 0.3.0 or newer.
  strictWorkers: false

tls:
  # An existing Secret with `tls.crt` and `tls.key`, in the format that cert-manager creates. The certificate must name
  # the Service, `RELEASE-longshore-coordinator`. Renewing the certificate needs no restart. If empty, the coordinator
  # speaks plain HTTP.
  existingSecret: ""
  # The key under which `existingSecret` stores the CA certificate. Set it to an empty string if the image already
  # trusts the certificate authority.
  caKey: ca.crt

secrets:
  # The key that encrypts the secrets stored with `longshore secret set`: at least 32 random characters. The chart
  # stores it in a Secret. Without a key, the fleet cannot store secrets. If you change the key, all secrets must be set
  # again.
  key: ""
  # The name of an existing Secret that contains the encryption key.
  existingSecret: ""
  # The entry of `existingSecret` that holds the encryption key.
  existingSecretKey: secrets-key

# After this many seconds without a message from a worker, the coordinator considers it lost. All processes use this
# value.
leaseSeconds: 30
# How long a coordinator or worker may take to open its store before Kubernetes restarts it. A new version may first
# have to migrate the database schema.
startupSeconds: 600

coordinator:
  # The number of coordinators. One coordinator leads; the others are standbys and forward requests to it. Use 2 for
  # failover. With more than one coordinator, `database` is required and the chart adds a PodDisruptionBudget.
  replicas: 1
  # The port of the API, the web UI and the metrics.
  port: 8080
  # The address at which Git hosts and browsers reach the coordinator, for webhooks and links (`--public-url`). If
  # empty, repositories are polled.
  publicUrl: ""
  # Deletes runs after this time, such as `30d`. If empty, runs have no age limit.
  keep: ""
  # Deletes the runs of ended sandboxes after this time, such as `1d`. If empty, they are kept like other runs.
  keepSandboxes: ""
  # Deletes the oldest runs when all runs together exceed this size, such as `15GiB`. If empty, there is no size limit.
  keepBytes: ""
  # Keeps sources, outputs, layers and logs in `s3://BUCKET/PREFIX`. Set the `AWS_*` variables in `extraEnv`. With both
  # `blobs` and `database`, coordinators need no volume. If empty, the data is stored on the coordinator's volume.
  blobs: ""
  # `Parallel` lets an update replace a coordinator that is not ready; `OrderedReady` does not. Kubernetes cannot change
  # the policy of an existing StatefulSet. If empty, the policy is `Parallel`, with two exceptions for releases without
  # `database`. An existing StatefulSet keeps its policy. `helm template` and Argo CD cannot look up an existing
  # StatefulSet, so they get `OrderedReady`.
  podManagementPolicy: ""
  persistence:
    # The size of the volume for uploaded sources and logs, and for the journal if `database` is not set. The volume is
    # kept after `helm uninstall`. To change the size later, see `docs/guides/kubernetes.md`.
    size: 20Gi
    # The volume's storage class. If empty, the cluster's default class is used.
    storageClass: ""
    # The access mode of the volume that coordinators with a `database` share. `ReadWriteMany` needs a class such as NFS
    # or CephFS. `ReadWriteOnce` is enough if there will never be more than one coordinator.
    accessMode: ReadWriteMany
  # The resources of the coordinator's container.
  resources:
    requests: {cpu: 250m, memory: 128Mi}
    limits: {memory: 1Gi}
  # The nodes on which coordinators may run.
  nodeSelector: {}
  # The taints that coordinator pods tolerate.
  tolerations: []
  # Extra environment variables, as in a container's `env`. Each command-line flag has a variable: `--keep-uploads` is
  # `LONGSHORE_KEEP_UPLOADS`.
  extraEnv: []
  service:
    # The type of the coordinator's Service.
    type: ClusterIP

# Each pool runs at most one worker on a node, beside the node's Docker Engine. Your list replaces the default list
# entirely. Each pool needs `name` and `slots`, and gets no `resources` unless it states them.
pools:
  # The pool's name, which steps select with `pool`.
  - name: default
    # How many steps a worker runs at once.
    slots: 4
    # The total `memory` that a worker's running steps may reserve, such as `60GiB`. If empty, steps may reserve all of
    # the node's memory, including the memory that pods use.
    hostMemory: ""
    # The total `cpus` that a worker's running steps may reserve. 0 means the node's number of CPU cores.
    hostCpus: 0
    # The devices of each node, for steps with `gpus`: CDI names, indices or UUIDs. Kubernetes must not also assign
    # these devices to pods.
    gpus: []
    # The shared data sets that all of the pool's nodes have, as NAME: DIRECTORY. No directory may be a symbolic link.
    datasets: {}
    # Lets pipelines start privileged services, such as a Docker Engine. Whoever can submit a run is then root on these
    # nodes.
    allowPrivileged: false
    # The resource limits of a step that does not set its own, such as `{memory: 2GiB, cpus: 1, pids: 1024, disk:
    # 10GiB}`. A limit that is missing here comes from `maxLimits`.
    defaultLimits: {}
    # The highest limits that a step may ask for, in the same format as `defaultLimits`.
    maxLimits: {}
    # A step is killed only at this multiple of the memory that it asks for.
    memoryHeadroom: 1
    # Private hosts that steps with `network: internet` or `allow` may reach, such as a package mirror: a list of
    # `NAME[:PORT]`, `ADDRESS[:PORT]` or `ADDRESS/BITS`.
    networkAllow: []
    # Hosts that steps with `network: internet` or `allow` may never reach. If your nodes have public addresses, list
    # them here, because a worker cannot detect them from inside its pod.
    networkDeny: []
    # Runs steps under this container runtime, such as `runsc`: see `docs/guides/untrusted.md`. If empty, the Docker
    # Engine's default runtime is used.
    runtime: ""
    # When to pull the images of steps that set no `pull`: `missing`, `always`, or an age such as `12h`. If empty,
    # `missing` is used.
    pull: ""
    # Selects the pool's nodes. Each node needs a Docker Engine.
    nodeSelector: {}
    # The taints that the pool's workers tolerate.
    tolerations: []
    # The resources of the worker process itself. Steps run in the Docker Engine, where Kubernetes does not count them.
    resources:
      requests: {cpu: 100m, memory: 64Mi}
      limits: {memory: 512Mi}
    autoscaling:
      # If false, the pool is a DaemonSet, with a worker on each of the pool's nodes. If true, the pool is a Deployment
      # that KEDA scales by how long steps have waited, with a PodDisruptionBudget. `minReplicas`, `maxReplicas`,
      # `waitSeconds` and `scaleInAfterSeconds` beside this key override the top-level `autoscaling` values for this
      # pool.
      enabled: false

worker:
  # The port of a worker's metrics and probes.
  metricsPort: 9464
  caCert:
    # A Secret with CA certificates in PEM that all steps and sandboxes trust. A worker reads the Secret at startup.
    existingSecret: ""
    # The key of the certificates in `existingSecret`.
    existingSecretKey: ca.crt
  docker:
    # The path of the Docker Engine's socket on the node. It must not be a link to the socket. Workers mount the
    # socket's directory, because a restarted Engine makes a new socket. Write access to the socket gives root access on
    # the node, so use dedicated nodes.
    socket: /var/run/docker.sock
    # The Docker Engine's data directory, mounted read-only. If empty, workers do not see how full the disk is, and pack
    # the layers of ordinary images with `docker save`.
    dataRoot: /var/lib/docker
    # The `root` of the Engine's containerd, where the containerd image store has its layers. The directory is mounted
    # read-only, and only if `dataRoot` is set. If empty, workers that use the containerd image store do not notice a
    # deleted layer.
    containerdRoot: /var/lib/containerd
  registry:
    # Snapshots move between nodes through this repository, such as `registry.example.com/ci/snapshots`. If empty,
    # snapshots move through the coordinator.
    repository: ""
    # Registry credentials for the snapshot repository and for the images of steps: a list of `{registry, username,
    # password}`. The chart stores them in a Secret.
    credentials: []
    # The name of an existing Secret that contains the registry credentials, as created by `kubectl create secret
    # docker-registry`. Workers read the Secret at each pull, so changing it needs no restart.
    existingSecret: ""
    # The key of Docker's `config.json` in `existingSecret`.
    existingSecretKey: .dockerconfigjson
  # Lets the worker see all processes of its node, and signal them as root. Access to the Engine's socket already gives
  # the same power. Workers identify supervisors by their process ids. Without `hostPID`, steps run without a
  # supervisor: no container is kept for a later step, no step survives a restart of its worker, and `exclusive` steps
  # are refused.
  hostPID: true
  # With `auto`, steps take turns in containers, and a snapshot keeps a step's directory instead of copying it. That
  # needs `hostPID`, and the worker starts a helper container with `CAP_SYS_ADMIN` on the Engine. With `commit`, the
  # worker uses `docker commit`, and a new container for each fork.
  snapshots: auto
  # A directory on the node for the worker's id, records and buffered log output. A restarted worker adopts its steps
  # from there.
  stateHostPath: /var/lib/longshore
  # Seconds from SIGTERM, when the worker stops taking jobs, to SIGKILL. Running steps may continue until 25 seconds
  # before SIGKILL. Then the worker hands back the unfinished steps and commits parked containers.
  terminationGracePeriodSeconds: 1825
  # The priority class of the workers' pods. The kubelet never evicts a pod of the class `system-node-critical`. Some
  # clusters need a quota for it: see `docs/guides/kubernetes.md`. If empty, the pods have no class, and a full disk can
  # keep a worker off its node until somebody frees the disk.
  priorityClassName: system-node-critical
  # When this percentage of the Docker Engine's disk is in use, a worker removes snapshots and pulled images. Keep it
  # below 80: from 85 %, a kubelet with the default settings deletes images until 80 %, and evicts pods. It has no
  # effect if `extraEnv` sets `LONGSHORE_DISK_HIGH` or `LONGSHORE_DISK_LOW`.
  diskHigh: 75
  # How many workers of a pool an update drains at once: a number or a percentage. In a scaled pool it also limits
  # evictions.
  maxUnavailable: 1
  # Extra environment variables, as in a container's `env`. Each command-line flag has a variable: `--parked-for` is
  # `LONGSHORE_PARKED_FOR`.
  extraEnv: []

autoscaling:
  # The minimum number of workers in an autoscaled pool. 0 lets the pool scale to zero.
  minReplicas: 1
  # The maximum number of workers in an autoscaled pool. Each worker needs a node of its own.
  maxReplicas: 10
  # The pool grows while its oldest ready step has waited longer than this.
  waitSeconds: 30
  # The pool shrinks once waits have been shorter than `waitSeconds` for this many seconds. The maximum is 3600.
  scaleInAfterSeconds: 900
  prometheus:
    # The URL of the Prometheus server that scrapes the coordinator. KEDA queries this server, so the URL is required
    # for an autoscaled pool.
    url: ""
    # Label matchers for the series of this release's coordinators, such as `job="ci"`. If empty, the series are
    # selected by `namespace` and `pod`, as the PodMonitor labels them.
    selector: ""
    # How KEDA authenticates to Prometheus, such as `bearer` or `basic`. If empty, KEDA does not authenticate.
    authModes: ""
    # KEDA's TriggerAuthentication with the credentials for Prometheus: `{name: NAME}`.
    authenticationRef: {}

metrics:
  # Adds `prometheus.io/*` annotations to the workers' pods. The coordinator's metrics need the token, which annotations
  # cannot supply. Scrape the coordinator with the PodMonitor or your own scrape job.
  annotations: true
  podMonitor:
    # Creates a PodMonitor of coordinators and workers, for the Prometheus operator.
    enabled: false
    # The time between two scrapes.
    interval: 15s
    # The labels by which your Prometheus selects PodMonitors.
    labels: {}
  alerts:
    # Installs the alert rules as a PrometheusRule, for the Prometheus operator.
    enabled: false
    # The labels by which your Prometheus selects rules.
    labels: {}
  dashboard:
    # Installs the dashboards as a ConfigMap, for Grafana's sidecar.
    enabled: false
    # The labels by which the sidecar selects ConfigMaps.
    labels: {grafana_dashboard: "1"}

tests:
  # Includes the pod for `helm test`, which runs a step in each pool.
  enabled: true
  # The image of the steps that `helm test` runs. The image needs `/bin/sh`.
  stepImage: busybox:1.37
  # The test fails after this time, for example if a pool has no worker. Keep it below the `--timeout` of `helm test`.
  timeoutSeconds: 240

serviceAccount:
  # Annotations for the ServiceAccount, for example for a cloud's workload identity. Coordinators and workers do not use
  # the Kubernetes API.
  annotations: {}
