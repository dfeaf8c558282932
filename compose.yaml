# A whole fleet on one Linux host, with monitoring (docs/guides/compose.md). Only the host itself reaches its ports.
name: longshore

x-longshore: &longshore
  image: longshore:local
  # The coordinator's `build` makes it. No registry has it.
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: [no-new-privileges:true]

x-fleet: &fleet
  LONGSHORE_AMQP: amqp://longshore:${LONGSHORE_PASSWORD:-longshore}@rabbitmq:5672
  LONGSHORE_TOKEN: &token ${LONGSHORE_TOKEN:-longshore}

x-worker: &worker
  <<: *longshore
  # The Engine's socket and data directory belong to root.
  user: "0:0"
  cap_add: [DAC_OVERRIDE]
  # A worker identifies a step's supervisor by its process id.
  pid: host
  environment:
    <<: *fleet
    LONGSHORE_COORDINATOR: http://coordinator:7420
    LONGSHORE_DOCKER: unix:///run/engine/docker.sock
    LONGSHORE_REGISTRY: http://registry:5000/longshore/snapshots
    LONGSHORE_SLOTS: ${LONGSHORE_SLOTS:-2}
    LONGSHORE_DRAIN: 60
    # Without a value: only if .env has them.
    LONGSHORE_DEFAULT_LIMITS:
    LONGSHORE_MAX_LIMITS:
    LONGSHORE_MEMORY_HEADROOM:
    LONGSHORE_NETWORK_ALLOW:
    LONGSHORE_NETWORK_DENY:
    LONGSHORE_PULL:
    LONGSHORE_SNAPSHOTS:
  # The drain, and 25 s to hand back steps and remove containers.
  stop_grace_period: 85s
  restart: unless-stopped
  # Compose stops services in the reverse order, so a draining worker can still report its steps.
  depends_on:
    coordinator: {condition: service_healthy}
    registry: {condition: service_healthy}

# The socket's directory, since a restarted Engine makes a new socket. Without rslave a worker would hold on to the
# mounts of all containers that ran when it started.
x-engine-socket: &engine-socket /var/run:/run/engine:ro,rslave
x-engine-data: &engine-data ${DOCKER_DATA_ROOT:-/var/lib/docker}:${DOCKER_DATA_ROOT:-/var/lib/docker}:ro,rslave
# The containerd image store has its layers here, unless the Engine starts a containerd of its own.
x-containerd-data: &containerd-data ${CONTAINERD_ROOT:-/var/lib/containerd}:${CONTAINERD_ROOT:-/var/lib/containerd}:ro,rslave

x-probe: &probe
  interval: 5s
  timeout: 5s
  # A first start creates databases.
  start_period: 5m

services:
  coordinator:
    <<: *longshore
    build: .
    command: [coordinator]
    environment:
      <<: *fleet
      LONGSHORE_DATABASE: postgres://postgres:${LONGSHORE_PASSWORD:-longshore}@postgres:5432/postgres
      LONGSHORE_ADVERTISE: http://coordinator:7420
      LONGSHORE_SECRETS_KEY: /etc/longshore/secrets.key
      # Its workers come from the same image.
      LONGSHORE_STRICT_WORKERS: "true"
      # Without a value: only if .env has it.
      LONGSHORE_PUBLIC_URL:
      LONGSHORE_KEEP: 30d
      LONGSHORE_KEEP_BYTES: 10GiB
    ports: ["127.0.0.1:7420:7420"]
    volumes:
      - coordinator:/var/lib/longshore
      - secrets-key:/etc/longshore:ro
    # The image's check, with time for a new version to change the tables. Workers do not start after a failed one.
    healthcheck: {start_period: 10m}
    restart: unless-stopped
    depends_on:
      rabbitmq: {condition: service_healthy}
      postgres: {condition: service_healthy}
      secrets-key: {condition: service_completed_successfully}

  # A worker gives the Engine paths in its state directory. So its volume is mounted at the path that it has on the host.
  worker-1:
    <<: *worker
    hostname: worker-1
    command: [worker, --state, "${DOCKER_DATA_ROOT:-/var/lib/docker}/volumes/${COMPOSE_PROJECT_NAME}_worker-1/_data"]
    volumes:
      - *engine-socket
      - *engine-data
      - *containerd-data
      - worker-1:${DOCKER_DATA_ROOT:-/var/lib/docker}/volumes/${COMPOSE_PROJECT_NAME}_worker-1/_data

  worker-2:
    <<: *worker
    hostname: worker-2
    command: [worker, --state, "${DOCKER_DATA_ROOT:-/var/lib/docker}/volumes/${COMPOSE_PROJECT_NAME}_worker-2/_data"]
    volumes:
      - *engine-socket
      - *engine-data
      - *containerd-data
      - worker-2:${DOCKER_DATA_ROOT:-/var/lib/docker}/volumes/${COMPOSE_PROJECT_NAME}_worker-2/_data

  # `docker compose run --rm cli ls`. The profile keeps `up` from starting it.
  cli:
    <<: *longshore
    profiles: [cli]
    environment:
      LONGSHORE_COORDINATOR: http://coordinator:7420
      LONGSHORE_TOKEN: *token
    working_dir: /checkout
    volumes: [".:/checkout:ro"]
    healthcheck: {disable: true}

  # Makes the key of the fleet's secrets, once.
  secrets-key:
    image: busybox:latest
    command:
      - sh
      - -ec
      - |
        umask 077
        [ -s /key/secrets.key ] || head -c 32 /dev/urandom >/key/secrets.key
        chown 10001 /key/secrets.key
    network_mode: none
    volumes: ["secrets-key:/key"]

  rabbitmq:
    image: rabbitmq:4.3
    # It finds its data by its host name.
    hostname: rabbitmq
    environment:
      RABBITMQ_DEFAULT_USER: longshore
      RABBITMQ_DEFAULT_PASS: ${LONGSHORE_PASSWORD:-longshore}
    volumes: ["rabbitmq:/var/lib/rabbitmq"]
    healthcheck:
      <<: *probe
      # It listens when it has booted. rabbitmq-diagnostics would start an Erlang VM for each check.
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/5672"]
    stop_grace_period: 1m
    restart: unless-stopped

  postgres:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD: ${LONGSHORE_PASSWORD:-longshore}
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      <<: *probe
      # By TCP: while the image creates the database, a temporary server answers on the socket.
      test: [CMD, pg_isready, --host=127.0.0.1, --username=postgres]
    restart: unless-stopped

  registry:
    image: registry:3
    environment:
      # Workers delete the snapshots that only one run needed.
      REGISTRY_STORAGE_DELETE_ENABLED: "true"
      REGISTRY_LOG_LEVEL: warn
      OTEL_TRACES_EXPORTER: none
    ports: ["127.0.0.1:5000:5000"]
    volumes: ["registry:/var/lib/registry"]
    healthcheck:
      <<: *probe
      test: [CMD, wget, -qO, /dev/null, -Y, "off", "http://127.0.0.1:5000/v2/"]
    restart: unless-stopped

  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    configs:
      - {source: token, target: /etc/prometheus/token}
      - {source: coordinator, target: /etc/prometheus/coordinator.json}
    volumes:
      - ./deploy/compose/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./charts/longshore/files/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus
    healthcheck:
      <<: *probe
      test: [CMD, wget, -qO, /dev/null, -Y, "off", "http://127.0.0.1:9090/-/ready"]
    restart: unless-stopped

  grafana:
    image: grafana/grafana:12.3.7
    environment:
      # Anonymous users may look, but not edit.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_SECURITY_ADMIN_PASSWORD: ${LONGSHORE_PASSWORD:-longshore}
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/fleet.json
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./deploy/compose/grafana-datasource.yaml:/etc/grafana/provisioning/datasources/longshore.yaml:ro
      - ./deploy/compose/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/longshore.yaml:ro
      - ./charts/longshore/files/dashboards:/etc/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    healthcheck:
      <<: *probe
      test: [CMD, wget, -qO, /dev/null, -Y, "off", "http://127.0.0.1:3000/api/health"]
    restart: unless-stopped
    depends_on:
      prometheus: {condition: service_healthy}

configs:
  # Prometheus reads no token from its environment.
  token:
    content: *token
  coordinator:
    content: '[{"targets": ["coordinator:7420"]}]'

volumes:
  coordinator:
  worker-1:
  worker-2:
  secrets-key:
  rabbitmq:
  postgres:
  registry:
  prometheus:
  grafana:
