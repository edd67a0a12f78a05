# With false the chart creates nothing. A parent chart can use it as the condition of its dependency.
enabled: true

# The name of the stolon cluster. Default: the name of the release. Never change it for a cluster that has data.
clusterName: ""

# The target "kubernetes" of the Dockerfile. The major version of PostgreSQL must be that of the data.
image:
  repository: stolon-kubernetes
  tag: pg18
  pullPolicy: IfNotPresent
  pullSecrets: []

# The cluster specification (doc/reference/cluster_spec.md). A Job applies it at each upgrade, except for role,
# standbyConfig and the settings of the initialization, which only a new cluster gets.
clusterSpec:
  initMode: new
  newConfig:
    dataChecksums: true
  synchronousReplication: true
  # An old master discards the commits that only it has, which relaxes guarantee 5 in doc/guarantees.md.
  usePgrewind: true
  automaticPgRestart: true
  # Unless you set maxRetainedWal, it is 25 % of the volume with the WAL.
  # Values are strings. They replace those of the chart: max_slot_wal_keep_size (40 % of the volume with the WAL), and
  # the parameters for TLS and backups.
  pgParameters: {}

# A database, and the role that owns it. Neither is ever dropped.
application:
  enabled: true
  database: app
  user: app
  # A Secret with the key "password". Without one, a Job generates the Secret RELEASE-app unless it exists, with the
  # keys uri, host, port, dbname, username and password. That Secret outlives the release.
  existingSecret: ""
  # Runs once, in one transaction, as that role. After RESET ROLE it runs as the superuser.
  initSQL: ""

# WAL archiving and base backups with pgBackRest. The repository is either existingClaim or s3.
backup:
  enabled: false
  # The name of this cluster's backups in the repository, which no other cluster may have. Default: clusterName.
  stanza: ""
  # The CronJobs for full and differential backups; "" for none.
  schedule:
    full: "0 2 * * 0"
    diff: "0 2 * * 1-6"
  # The Job of a backup or a restore fails after this time. pgBackRest is not interrupted.
  deadlineSeconds: 43200
  # How many full backups are kept, with their differential backups and WAL.
  retention: 2
  # A PersistentVolumeClaim that all keepers can write (ReadWriteMany).
  existingClaim: ""
  s3:
    bucket: ""
    # A host name, with an optional port. pgBackRest requires HTTPS.
    endpoint: ""
    region: us-east-1
    path: /stolon
    # host or path.
    uriStyle: host
  # A Secret with environment variables: PGBACKREST_REPO1_S3_KEY, PGBACKREST_REPO1_S3_KEY_SECRET, or any other.
  secretName: ""
  # Further options of pgBackRest, such as {process-max: 4, repo1-s3-key-type: web-id}.
  options: {}

# Starts a new cluster from the repository above. It is ignored if the store or the keepers have data.
restore:
  # The backup.stanza of the cluster that was backed up.
  stanza: ""
  # For example "2026-01-31 12:00:00+00". Default: the end of the archive.
  targetTime: ""

# PgBouncer in transaction mode beside each proxy, so that clients keep their connections in a switchover.
pgbouncer:
  enabled: false
  # A Secret with the key "password", for the role stolon_pgbouncer, which looks up the clients' verifiers. Without
  # one, a Job generates the Secret RELEASE-pgbouncer unless it exists. A standby cluster needs a copy of the primary's.
  existingSecret: ""
  # Any setting of the section [pgbouncer]. Each proxy has a pool for each user and database.
  settings:
    max_client_conn: 1000
    default_pool_size: 20
  resources:
    requests: {cpu: 50m, memory: 32Mi}

serviceAccount:
  # Only the keepers' ServiceAccount, RELEASE-keeper, gets these, such as a cloud identity for the repository of the
  # backups. pgBackRest runs in the keepers' containers, and the backup Jobs only start it.
  annotations: {}

# The pods of the Jobs that generate the passwords, apply the values and start backups. Their resources and their
# placement are those of the sentinels.
jobs:
  # For example {sidecar.istio.io/inject: "false"}, because a Job doesn't end while an injected container runs.
  podLabels: {}
  podAnnotations: {}

store:
  # kubernetes (a ConfigMap of this namespace) or etcdv3.
  # An upgrade doesn't move the state: never change the backend or the prefix of a cluster that has data.
  backend: kubernetes
  # Refuses the deletion of that ConfigMap, on Kubernetes 1.30 or later. Set it to false if you may not create a
  # ValidatingAdmissionPolicy, which belongs to no namespace.
  protectConfigMap: true
  etcd:
    # For example ["https://etcd-0.etcd:2379", "https://etcd-1.etcd:2379", "https://etcd-2.etcd:2379"].
    endpoints: []
    # Default: stolon/NAMESPACE, so that releases of the same name in two namespaces are two clusters.
    prefix: ""
    # A Secret with ca.crt, which verifies etcd.
    caSecretName: ""
    # A Secret with tls.crt and tls.key, the client certificate.
    clientSecretName: ""
    # A Secret with username and password, if etcd has users.
    authSecretName: ""

auth:
  superuser: postgres
  replicationUser: replication
  # A Secret with the two passwords. Without one, a Job generates the Secret RELEASE-passwords unless it exists.
  # Like the volumes, that Secret outlives the release.
  existingSecret: ""
  superuserPasswordKey: superuser
  replicationPasswordKey: replication

tls:
  # A Secret with tls.crt and tls.key, the certificate of PostgreSQL. It turns "ssl" on.
  secretName: ""
  # How keepers, Jobs and PgBouncer connect to PostgreSQL: prefer, require, or verify-ca, which needs ca.crt in the
  # Secret. It is also the sslmode in a newly generated URI of the application.
  keeperSSLMode: prefer

keeper:
  replicas: 3
  # An upgrade alone can't change the volumes. README.md shows how to grow them.
  storage:
    size: 10Gi
    className: ""
  # With a size, each keeper has a second volume for its WAL.
  walStorage:
    size: ""
    className: ""
  # The size of /dev/shm, which parallel queries use. It counts towards the memory of the pod.
  sharedMemory: 256Mi
  # How long a terminating keeper waits before it starts the switchover. In a drain, the other nodes first start the
  # replacements of the evicted pods, which would slow the switchover down. Keep it below the sentinels' delay.
  shutdownDelaySeconds: 3
  # A switchover is prepared for up to 60 s, and the shutdown of PostgreSQL may stall for 60 s.
  terminationGracePeriodSeconds: 120
  # Set no CPU limit on any component: a throttled process misses its deadlines.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # Any other flag can be set by its environment variable, such as STKEEPER_LOG_LEVEL.
  # A variable that the chart sets too is replaced.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # If not empty, these replace the defaults, which prefer different nodes and zones.
  affinity: {}
  topologySpreadConstraints: []

sentinel:
  replicas: 2
  # How long a terminating sentinel keeps running, so that it leads the switchover of a keeper that is evicted with it.
  shutdownDelaySeconds: 8
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  affinity: {}
  topologySpreadConstraints: []

proxy:
  replicas: 2
  # How long a terminating proxy keeps running, so that every node has removed it from the Service before it stops listening.
  shutdownDelaySeconds: 8
  service:
    type: ClusterIP
    port: 5432
    # Leads to the standbys; see doc/operations/proxy.md.
    replicaPort: 5433
    # With PgBouncer, leads to the master without it.
    directPort: 5434
    loadBalancerSourceRanges: []
    annotations: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  affinity: {}
  topologySpreadConstraints: []

# These two meet the Pod Security Standard "restricted". Any user id works, but it can't change once there is data.
# Where the platform assigns the ids, as OpenShift does, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

networkPolicy:
  # Unless this is set, only the pods of this cluster and directClients reach the keepers' PostgreSQL, and nothing else
  # is restricted but the keepers' peer port. With true, all pods admit only each other and the peers below. With false
  # there is no policy.
  enabled: null
  # Who may bypass the proxies and connect to the keepers' PostgreSQL. In a synchronous cluster this also sets
  # clusterSpec.directClients, unless you do. Without that field, an old master may answer them after a failover.
  directClients: []
  # With true: who may connect to the proxies. Default: all pods of the namespace. For the namespace "shop":
  # [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}]
  clients:
    - podSelector: {}
  # With true: who may read the metrics.
  monitoring: []

# Requires the Prometheus Operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}

# The alert rules of examples/monitoring, for this cluster. Requires the Prometheus Operator, and podMonitor.enabled.
prometheusRule:
  enabled: false
  labels: {}
  # With scheduled backups, an alert fires when none has succeeded for this long. It requires kube-state-metrics.
  backupMaxAgeHours: 36
