# The name of the stolon cluster. Default: the name of the release. Never change it for a cluster that has data.
clusterName: ""

# The target "kubernetes" of the Dockerfile. The major version of PostgreSQL must be that of the data.
image:
  repository: stolon-kubernetes
  tag: pg15
  pullPolicy: IfNotPresent
  pullSecrets: []

# The cluster specification (doc/reference/cluster_spec.md) of a new cluster. It is ignored once the store has cluster data:
# change it with "stolonctl update" from then on.
initialClusterSpec:
  initMode: new
  synchronousReplication: true
  usePgrewind: true

store:
  # kubernetes (a ConfigMap of this namespace) or etcdv3.
  # An upgrade doesn't move the state: never change the backend or the prefix of a cluster that has data.
  backend: kubernetes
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
  # A Secret with tls.crt and tls.key, the certificate of PostgreSQL. It turns "ssl" on in a new cluster.
  secretName: ""
  # How keepers connect to each other: prefer, require, or verify-ca, which needs ca.crt in the Secret.
  keeperSSLMode: prefer

keeper:
  replicas: 3
  # Kubernetes doesn't allow changing these two in an installed release.
  storage:
    size: 10Gi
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
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # If not empty, these replace the defaults, which prefer different nodes and zones.
  affinity: {}
  topologySpreadConstraints: []

sentinel:
  replicas: 2
  # How long a terminating sentinel keeps running, so that it completes the switchover of a keeper that is evicted with it.
  shutdownDelaySeconds: 8
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  extraEnv: []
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
    annotations: {}
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  extraEnv: []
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

# Admits only the pods of this cluster and the peers below. An empty list admits no other peer.
networkPolicy:
  enabled: false
  # Who may connect to the proxies. Default: all pods of the namespace.
  clients:
    - podSelector: {}
  # Who may read the metrics.
  monitoring: []

# Requires the Prometheus Operator.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
