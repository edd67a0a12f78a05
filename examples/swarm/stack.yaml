# The cluster of examples/docker-compose as a stack on a Docker swarm: README.md.
#
# Node labels pin the services that have data: etcd1, etcd2, etcd3, keeper1, keeper2, keeper3. Each
# of three machines has one etcd member and one keeper.
version: "3.8"

x-etcd: &etcd
  image: quay.io/coreos/etcd:v3.7.5
  networks: [private]
  secrets: [store-ca, {source: store-etcd, mode: 0400}, {source: store-root, mode: 0400}]

x-etcd-environment: &etcd-environment
  ETCD_DATA_DIR: /etcd-data
  ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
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

# Each program has its own certificate at this path, and its own permissions in etcd.
x-store-credentials: &store-credentials
  STOLON_STORE_CA_FILE: /run/secrets/store-ca
  STOLON_STORE_CERT_FILE: /run/secrets/store-client
  STOLON_STORE_KEY: /run/secrets/store-client

x-keeper: &keeper
  image: ${STOLON_REGISTRY:-}stolon-keeper:${STOLON_TAG:-latest}
  networks: [private]
  # Time for a switchover (30 s) and a long checkpoint.
  stop_grace_period: 2m
  cap_drop: [ALL]
  secrets:
    - {source: superuser, uid: "1500", gid: "1500", mode: 0400}
    - {source: replication, uid: "1500", gid: "1500", mode: 0400}
    - store-ca
    - {source: store-keeper, target: store-client, uid: "1500", gid: "1500", mode: 0400}

x-keeper-environment: &keeper-environment
  <<: *store-credentials
  STOLON_CLUSTER_NAME: &name main
  STOLON_STORE_BACKEND: &backend etcdv3
  STOLON_STORE_ENDPOINTS: &endpoints https://etcd1:2379,https://etcd2:2379,https://etcd3:2379
  STKEEPER_METRICS_LISTEN_ADDRESS: ":8080"
  STKEEPER_PG_LISTEN_ADDRESS: 0.0.0.0
  STKEEPER_PEER_PORT: "5490" # for proxies and other keepers; it need not be published
  STKEEPER_PG_SU_USERNAME: postgres
  STKEEPER_PG_SU_AUTH_METHOD: scram-sha-256
  STKEEPER_PG_SU_PASSWORDFILE: /run/secrets/superuser
  STKEEPER_PG_REPL_USERNAME: replication
  STKEEPER_PG_REPL_AUTH_METHOD: scram-sha-256
  STKEEPER_PG_REPL_PASSWORDFILE: /run/secrets/replication
  # An update of the service does a switchover first.
  STKEEPER_SWITCHOVER_ON_STOP: "true"

# PostgreSQL's parallel queries need more shared memory than Docker's 64 MB.
x-shared-memory: &shared-memory {type: tmpfs, target: /dev/shm, tmpfs: {size: 268435456}}

x-stolon-environment: &stolon-environment
  <<: *store-credentials
  STOLON_CLUSTER_NAME: *name
  STOLON_STORE_BACKEND: *backend
  STOLON_STORE_ENDPOINTS: *endpoints
  # The image's health check serves both daemons, and uses the second address.
  STSENTINEL_METRICS_LISTEN_ADDRESS: ":8080"
  STPROXY_METRICS_LISTEN_ADDRESS: ":8080"

# With dnsrr the name resolves to the container's own address. Behind a virtual address a dead
# process could not be distinguished from a silent one.
services:
  etcd1:
    <<: *etcd
    environment: {<<: *etcd-environment, ETCD_NAME: etcd1, ETCD_ADVERTISE_CLIENT_URLS: "https://etcd1:2379", ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://etcd1:2380"}
    volumes: ["etcd1:/etcd-data"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.etcd1 == yes]}}
  etcd2:
    <<: *etcd
    environment: {<<: *etcd-environment, ETCD_NAME: etcd2, ETCD_ADVERTISE_CLIENT_URLS: "https://etcd2:2379", ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://etcd2:2380"}
    volumes: ["etcd2:/etcd-data"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.etcd2 == yes]}}
  etcd3:
    <<: *etcd
    environment: {<<: *etcd-environment, ETCD_NAME: etcd3, ETCD_ADVERTISE_CLIENT_URLS: "https://etcd3:2379", ETCD_INITIAL_ADVERTISE_PEER_URLS: "https://etcd3:2380"}
    volumes: ["etcd3:/etcd-data"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.etcd3 == yes]}}

  keeper1:
    <<: *keeper
    environment: {<<: *keeper-environment, STKEEPER_UID: keeper1, STKEEPER_PG_ADVERTISE_ADDRESS: keeper1}
    volumes: ["keeper1:/stolon-data", *shared-memory]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.keeper1 == yes]}}
  keeper2:
    <<: *keeper
    environment: {<<: *keeper-environment, STKEEPER_UID: keeper2, STKEEPER_PG_ADVERTISE_ADDRESS: keeper2}
    volumes: ["keeper2:/stolon-data", *shared-memory]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.keeper2 == yes]}}
  keeper3:
    <<: *keeper
    environment: {<<: *keeper-environment, STKEEPER_UID: keeper3, STKEEPER_PG_ADVERTISE_ADDRESS: keeper3}
    volumes: ["keeper3:/stolon-data", *shared-memory]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.labels.keeper3 == yes]}}

  sentinel:
    image: &stolon "${STOLON_REGISTRY:-}stolon:${STOLON_TAG:-latest}"
    command: [stolon-sentinel, --initial-cluster-spec=/cluster-spec.json]
    # The leader completes a switchover before it exits, for up to 20 s; Docker's default is 10 s.
    stop_grace_period: 30s
    hostname: &node "{{.Node.Hostname}}" # its name in "stolonctl status"
    networks: [private]
    environment: *stolon-environment
    secrets:
      - store-ca
      - {source: store-sentinel, target: store-client, uid: "1500", gid: "1500", mode: 0400}
    configs: [{source: cluster-spec, target: /cluster-spec.json}]
    read_only: true
    cap_drop: [ALL]
    deploy:
      replicas: 2
      endpoint_mode: dnsrr
      placement: {preferences: [{spread: node.id}]}

  # One on each node, on the node's own port: clients name several nodes, and no
  # other proxy is between them and PostgreSQL.
  proxy:
    image: *stolon
    command: [stolon-proxy, --listen-address=0.0.0.0]
    hostname: *node
    networks: [private]
    environment: *stolon-environment
    secrets:
      - store-ca
      - {source: store-proxy, target: store-client, uid: "1500", gid: "1500", mode: 0400}
    ports: [{target: 5432, published: "${STOLON_PORT:-25432}", protocol: tcp, mode: host}]
    read_only: true
    cap_drop: [ALL]
    deploy:
      mode: global
      endpoint_mode: dnsrr
      update_config: {parallelism: 1, delay: 10s}

networks:
  private: {driver: overlay, attachable: false}

volumes: {etcd1: , etcd2: , etcd3: , keeper1: , keeper2: , keeper3: }

configs:
  cluster-spec: {file: ../docker-compose/cluster-spec.json}

# Create them with "docker secret create" before you deploy the stack.
secrets:
  superuser: {external: true, name: stolon_superuser}
  replication: {external: true, name: stolon_replication}
  store-ca: {external: true, name: stolon_store_ca.crt}
  store-etcd: {external: true, name: stolon_store_etcd.pem}
  store-root: {external: true, name: stolon_store_root.pem}
  store-keeper: {external: true, name: stolon_store_stolon-keeper.pem}
  store-sentinel: {external: true, name: stolon_store_stolon-sentinel.pem}
  store-proxy: {external: true, name: stolon_store_stolon-proxy.pem}
