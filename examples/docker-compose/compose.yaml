# A cluster on one Docker host: etcd, keepers with PostgreSQL, sentinels, proxies.
# "docker compose up" builds the images and starts it; .env has the settings. ./run injects faults.

x-common: &common
  restart: unless-stopped
  networks: [private]
  # By default, resolving the name of a stopped container takes 10 s, because the engine forwards
  # the query outside of this network, where nothing answers. PostgreSQL can't be promoted while it
  # resolves its old master.
  dns_opt: ["timeout:1", "attempts:1"]
  security_opt: ["no-new-privileges:true"]
  cap_drop: [ALL]

# The services that prepare the cluster at each start, and exit.
x-setup: &setup
  <<: *common
  image: stolon-setup
  pull_policy: never
  restart: "no"

x-needs-store: &needs-store
  permissions: {condition: service_completed_successfully}

x-etcd: &etcd
  <<: *common
  image: quay.io/coreos/etcd:v3.7.5
  depends_on:
    secrets: {condition: service_completed_successfully}
  mem_limit: 512m
  # An etcd leader that is starved of CPU makes the store unavailable.
  cpu_shares: 2048

x-etcd-environment: &etcd-environment
  ETCD_DATA_DIR: /etcd-data
  ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
  # Only /metrics and /health, for Prometheus.
  ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  ETCD_INITIAL_CLUSTER: etcd1=https://etcd1:2380,etcd2=https://etcd2:2380,etcd3=https://etcd3:2380
  ETCD_INITIAL_CLUSTER_TOKEN: stolon
  # Both ports require a client certificate: every user of the Docker host can reach a container's address.
  ETCD_CLIENT_CERT_AUTH: "true"
  ETCD_TRUSTED_CA_FILE: /run/secrets/store-ca
  ETCD_CERT_FILE: /run/secrets/store-etcd
  ETCD_KEY_FILE: /run/secrets/store-etcd
  ETCD_PEER_CLIENT_CERT_AUTH: "true"
  ETCD_PEER_TRUSTED_CA_FILE: /run/secrets/store-ca
  ETCD_PEER_CERT_FILE: /run/secrets/store-etcd
  ETCD_PEER_KEY_FILE: /run/secrets/store-etcd
  # A member is identified by its common name, not by its address, which changes.
  ETCD_PEER_CERT_ALLOWED_CN: etcd
  ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true"
  # For etcdctl in the container.
  ETCDCTL_ENDPOINTS: https://127.0.0.1:2379
  ETCDCTL_CACERT: /run/secrets/store-ca
  ETCDCTL_CERT: /run/secrets/store-root
  ETCDCTL_KEY: /run/secrets/store-root
  ETCD_AUTO_COMPACTION_MODE: periodic
  ETCD_AUTO_COMPACTION_RETENTION: 1h
  # Three members share one machine: a load peak must not trigger an election.
  ETCD_HEARTBEAT_INTERVAL: 250
  ETCD_ELECTION_TIMEOUT: 2500

# Each program has its own certificate at this path, and its own permissions in etcd.
x-store-credentials: &store-credentials
  STOLON_STORE_CA_FILE: /run/secrets/store-ca
  STOLON_STORE_CERT_FILE: /run/secrets/store-client
  STOLON_STORE_KEY: /run/secrets/store-client

x-keeper: &keeper
  <<: *common
  image: stolon-keeper:${STOLON_TAG:-latest}
  pull_policy: never
  depends_on: *needs-store
  mem_limit: ${KEEPER_MEMORY:-1g}
  # PostgreSQL's parallel queries need more shared memory than Docker's 64 MB.
  shm_size: 256m
  # Time for a switchover (30 s) and a long checkpoint; Docker's default is 10 s.
  stop_grace_period: 2m
  # A standby is live but not ready during its base backup, so nothing restarts it.
  healthcheck:
    test: [CMD, stolon-keeper, "--healthcheck=ready"]
    interval: 10s
    timeout: 30s
    retries: 3
    start_period: 10m

x-keeper-environment: &keeper-environment
  <<: *store-credentials
  STKEEPER_CLUSTER_NAME: main
  STKEEPER_STORE_BACKEND: etcdv3
  STKEEPER_STORE_ENDPOINTS: &endpoints https://etcd1:2379,https://etcd2:2379,https://etcd3:2379
  STKEEPER_METRICS_LISTEN_ADDRESS: ":8080"
  STKEEPER_PG_LISTEN_ADDRESS: 0.0.0.0
  STKEEPER_PEER_PORT: "5490" # for proxies and other keepers; it need not be published
  STKEEPER_PG_SU_USERNAME: postgres
  STKEEPER_PG_SU_AUTH_METHOD: scram-sha-256
  STKEEPER_PG_SU_PASSWORDFILE: /run/secrets/superuser
  STKEEPER_PG_REPL_USERNAME: replication
  STKEEPER_PG_REPL_AUTH_METHOD: scram-sha-256
  STKEEPER_PG_REPL_PASSWORDFILE: /run/secrets/replication
  # "docker stop" of the master's keeper does a switchover first, so writes pause only briefly.
  STKEEPER_SWITCHOVER_ON_STOP: "true"

x-stolon: &stolon
  <<: *common
  image: stolon:${STOLON_TAG:-latest}
  pull_policy: never
  depends_on: *needs-store
  read_only: true
  mem_limit: 256m

x-proxy: &proxy
  <<: *stolon
  command: [stolon-proxy, --listen-address=0.0.0.0, --replica-port=5433]
  networks:
    private: {aliases: [proxy]}
    clients: {aliases: [proxy]}
  volumes: ["proxy-secrets:/run/secrets:ro"]
  environment:
    <<: *store-credentials
    STPROXY_CLUSTER_NAME: main
    STPROXY_STORE_BACKEND: etcdv3
    STPROXY_STORE_ENDPOINTS: *endpoints
    STPROXY_METRICS_LISTEN_ADDRESS: ":8080"
  healthcheck:
    test: [CMD, stolon-proxy, "--healthcheck=ready"]
    interval: 10s
    timeout: 30s

x-pgbouncer: &pgbouncer
  profiles: [pgbouncer]
  image: stolon-kubernetes:${STOLON_TAG:-latest}
  user: "1500:1500"

x-sentinel: &sentinel
  <<: *stolon
  command: [stolon-sentinel, --initial-cluster-spec=/cluster-spec.json]
  # The leader completes a switchover before it exits, for up to 20 s; Docker's default is 10 s.
  stop_grace_period: 30s
  volumes: ["./cluster-spec.json:/cluster-spec.json:ro", "sentinel-secrets:/run/secrets:ro"]
  environment:
    <<: *store-credentials
    STSENTINEL_CLUSTER_NAME: main
    STSENTINEL_STORE_BACKEND: etcdv3
    STSENTINEL_STORE_ENDPOINTS: *endpoints
    STSENTINEL_METRICS_LISTEN_ADDRESS: ":8080"
    # For stolonctl, which ./run calls here.
    STOLONCTL_CLUSTER_NAME: main
    STOLONCTL_STORE_BACKEND: etcdv3
    STOLONCTL_STORE_ENDPOINTS: *endpoints
    STOLONCTL_STATUS_FORMAT: table
  healthcheck:
    test: [CMD, stolon-sentinel, "--healthcheck=ready"]
    interval: 10s
    timeout: 30s

# Only one service builds each image, because simultaneous builds of one tag fail with the containerd
# image store. It must be the first service with that image: Compose 1.29 ignores pull_policy.
services:
  secrets:
    <<: *setup
    build: .
    command: [/create-secrets]
    cap_add: [CHOWN, DAC_OVERRIDE]
    volumes:
      - ./create-secrets:/create-secrets:ro
      - ../etcd:/examples/etcd:ro
      - etcd-secrets:/secrets/etcd
      - keeper-secrets:/secrets/keeper
      - sentinel-secrets:/secrets/sentinel
      - proxy-secrets:/secrets/proxy
      - pgbouncer-secrets:/secrets/pgbouncer
  # Gives each program its user in etcd, with the permissions of doc/operations/store.md.
  permissions:
    <<: *setup
    command: [/examples/etcd/roles, --enable-auth, stolon/cluster/main]
    cap_add: [DAC_OVERRIDE]
    depends_on: [etcd1, etcd2, etcd3]
    environment:
      ETCDCTL_ENDPOINTS: *endpoints
      ETCDCTL_CACERT: /run/secrets/store-ca
      ETCDCTL_CERT: /run/secrets/store-root
      ETCDCTL_KEY: /run/secrets/store-root
    volumes: ["../etcd:/examples/etcd:ro", "etcd-secrets:/run/secrets:ro"]

  etcd1:
    <<: *etcd
    environment: {<<: *etcd-environment, ETCD_NAME: etcd1, ETCD_ADVERTISE_CLIENT_URLS: "https://etcd1:2379", ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://etcd1:2380"}
    volumes: ["etcd1:/etcd-data", "etcd-secrets:/run/secrets:ro"]
  etcd2:
    <<: *etcd
    environment: {<<: *etcd-environment, ETCD_NAME: etcd2, ETCD_ADVERTISE_CLIENT_URLS: "https://etcd2:2379", ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://etcd2:2380"}
    volumes: ["etcd2:/etcd-data", "etcd-secrets:/run/secrets:ro"]
  etcd3:
    <<: *etcd
    environment: {<<: *etcd-environment, ETCD_NAME: etcd3, ETCD_ADVERTISE_CLIENT_URLS: "https://etcd3:2379", ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://etcd3:2380"}
    volumes: ["etcd3:/etcd-data", "etcd-secrets:/run/secrets:ro"]

  keeper1:
    <<: *keeper
    build:
      context: ../..
      target: keeper
      args: {PGVERSION: "${PGVERSION:-18}"}
    environment: {<<: *keeper-environment, STKEEPER_UID: keeper1, STKEEPER_PG_ADVERTISE_ADDRESS: keeper1}
    volumes: ["keeper1:/stolon-data", "backup:/backup", "keeper-secrets:/run/secrets:ro"]
  keeper2:
    <<: *keeper
    environment: {<<: *keeper-environment, STKEEPER_UID: keeper2, STKEEPER_PG_ADVERTISE_ADDRESS: keeper2}
    volumes: ["keeper2:/stolon-data", "backup:/backup", "keeper-secrets:/run/secrets:ro"]
  keeper3:
    <<: *keeper
    environment: {<<: *keeper-environment, STKEEPER_UID: keeper3, STKEEPER_PG_ADVERTISE_ADDRESS: keeper3}
    volumes: ["keeper3:/stolon-data", "backup:/backup", "keeper-secrets:/run/secrets:ro"]

  # It publishes the status page. The name "sentinel" has an address for each sentinel.
  sentinel:
    <<: *sentinel
    build: {context: ../.., target: stolon}
    hostname: sentinel1
    networks: [private, status]
    ports: ["127.0.0.1:${STOLON_STATUS_PORT:-28080}:8080"]
  sentinel2:
    <<: *sentinel
    hostname: sentinel2
    networks:
      private: {aliases: [sentinel]}

  # Programs on this host connect to the ports of proxy1 and proxy2, containers in the
  # network "clients" to the name "proxy", which has an address for each proxy.
  proxy1:
    <<: *proxy
    hostname: proxy1
    ports: ["127.0.0.1:${STOLON_PORT1:-25432}:5432"]
  proxy2:
    <<: *proxy
    hostname: proxy2
    ports: ["127.0.0.1:${STOLON_PORT2:-25433}:5432"]
  # Additional proxies, started by "./run scale N".
  proxy:
    <<: *proxy
    scale: ${STOLON_MORE_PROXIES:-0}

  # Creates the role with which PgBouncer looks up verifiers, and exits.
  pgbouncer-role:
    <<: [*pgbouncer, *stolon]
    build:
      context: ../..
      target: kubernetes
      args: {PGVERSION: "${PGVERSION:-18}"}
    restart: "no"
    command:
      - bash
      - -c
      - |
        until pg_isready --quiet; do sleep 1; done
        PGPASSWORD=$$(</run/secrets/superuser) exec /scripts/pgbouncer-role.sh /run/pgbouncer/password
    environment: {PGHOST: proxy, PGUSER: postgres, PGDATABASE: postgres}
    volumes:
      - ../kubernetes/chart/files:/scripts:ro
      - keeper-secrets:/run/secrets:ro
      - pgbouncer-secrets:/run/pgbouncer:ro
  # PgBouncer with a proxy of its own, which pauses it during a switchover. "./run pgbouncer" starts them.
  pgbouncer:
    <<: [*pgbouncer, *stolon]
    command: [/scripts/pgbouncer.sh]
    environment: {PROXY_HOST: pgbouncer-proxy, PASSWORD_FILE: /run/secrets/password}
    healthcheck:
      test: [CMD, test, -e, /dev/shm/ready]
      interval: 10s
    volumes:
      - ../kubernetes/chart/files:/scripts:ro
      - pgbouncer-secrets:/run/secrets:ro
      - pgbouncer-socket:/tmp
    networks: [private, clients]
    ports: ["127.0.0.1:${PGBOUNCER_PORT:-26432}:6432"]
  pgbouncer-proxy:
    <<: [*pgbouncer, *proxy]
    hostname: pgbouncer-proxy
    command:
      - stolon-proxy
      - --listen-address=0.0.0.0
      - --pause-hook=PGHOST=/tmp PGUSER=pgbouncer pgbouncer-hook pause
      - --resume-hook=PGHOST=/tmp PGUSER=pgbouncer pgbouncer-hook resume
    depends_on: [pgbouncer]
    volumes: ["proxy-secrets:/run/secrets:ro", "pgbouncer-socket:/tmp"]
    networks: [private]

  # "./run monitoring" starts these.
  prometheus:
    <<: *common
    profiles: [monitoring]
    image: prom/prometheus:v2.42.0
    command: [--config.file=/etc/prometheus/prometheus.yaml, --storage.tsdb.path=/prometheus]
    volumes: ["../monitoring:/etc/prometheus:ro", "prometheus:/prometheus"]
    networks: [private, clients]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-29090}:9090"]
    mem_limit: 512m
  # Not tested: the image was unavailable in the test environment.
  grafana:
    <<: *common
    profiles: [grafana]
    image: grafana/grafana:11.6.0
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true"}
    volumes:
      - ../monitoring/grafana.yaml:/etc/grafana/provisioning/datasources/stolon.yaml:ro
      - ../monitoring/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/stolon.yaml:ro
      - ../monitoring/dashboard.json:/etc/grafana/dashboards/stolon.json:ro
      - grafana:/var/lib/grafana
    networks: [private, clients]
    ports: ["127.0.0.1:${GRAFANA_PORT:-23000}:3000"]
    mem_limit: 512m

# Other machines and containers reach neither the store nor PostgreSQL: clients go through
# proxies. The Docker host itself reaches every container.
networks:
  private: {internal: true}
  clients: {}
  # An internal network can't publish ports.
  status: {}

volumes:
  etcd1:
  etcd2:
  etcd3:
  keeper1:
  keeper2:
  keeper3:
  backup:
  prometheus:
  grafana:
  etcd-secrets:
  keeper-secrets:
  sentinel-secrets:
  proxy-secrets:
  pgbouncer-secrets:
  pgbouncer-socket:
