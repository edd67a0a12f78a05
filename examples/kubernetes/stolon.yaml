# Generated from the chart with its default values. Don't edit: see README.md.
---
# Source: stolon/templates/disruption-budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      component: stolon-keeper
      stolon-cluster: "stolon"

---
# Source: stolon/templates/disruption-budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      component: stolon-sentinel
      stolon-cluster: "stolon"

---
# Source: stolon/templates/disruption-budgets.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      component: stolon-proxy
      stolon-cluster: "stolon"

---
# Source: stolon/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "stolon"
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"

---
# Source: stolon/templates/sentinel.yaml
# The state of the cluster is in another ConfigMap, which the sentinels create and which outlives these objects.
apiVersion: v1
kind: ConfigMap
metadata:
  name: stolon-initial-cluster-spec
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
data:
  cluster-spec.json: |
    {
      "initMode": "new",
      "synchronousReplication": true,
      "usePgrewind": true
    }

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "stolon"
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [stolon-cluster-stolon]
    verbs: [get, watch, patch]
  # Kubernetes can't restrict "create" to a name.
  - apiGroups: [""]
    resources: [configmaps, events]
    verbs: [create]
  # Each daemon annotates its own pod. A Role can't name the pods of a Deployment.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, patch]

---
# Source: stolon/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "stolon"
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "stolon"}
subjects:
  - {kind: ServiceAccount, name: "stolon"}

---
# Source: stolon/templates/keeper.yaml
# Gives each keeper a DNS name. Clients that write must use the Service of the proxies.
apiVersion: v1
kind: Service
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
spec:
  clusterIP: None
  selector:
    component: stolon-keeper
    stolon-cluster: "stolon"
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}

---
# Source: stolon/templates/proxy.yaml
# Clients connect here. The proxies route them to the master; no label ever does.
apiVersion: v1
kind: Service
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
spec:
  type: ClusterIP
  selector:
    component: stolon-proxy
    stolon-cluster: "stolon"
  ports:
    - {name: postgresql, port: 5432, targetPort: postgresql}
    - {name: replica, port: 5433, targetPort: replica}

---
# Source: stolon/templates/proxy.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stolon-proxy
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: proxy
    component: stolon-proxy
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      component: stolon-proxy
      stolon-cluster: "stolon"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: proxy
        component: stolon-proxy
    spec:
      serviceAccountName: "stolon"
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              component: stolon-proxy
              stolon-cluster: "stolon"
          matchLabelKeys: [pod-template-hash]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    component: stolon-proxy
                    stolon-cluster: "stolon"
      terminationGracePeriodSeconds: 33
      containers:
        - name: proxy
          command: [stolon-proxy, --listen-address=0.0.0.0, --replica-port=5433]
          image: "stolon-kubernetes:pg15"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: replica, containerPort: 5433}
            - {name: metrics, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [sleep, "8"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STPROXY_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STPROXY_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}

---
# Source: stolon/templates/sentinel.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: stolon-sentinel
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: sentinel
    component: stolon-sentinel
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      component: stolon-sentinel
      stolon-cluster: "stolon"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: sentinel
        component: stolon-sentinel
    spec:
      serviceAccountName: "stolon"
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              component: stolon-sentinel
              stolon-cluster: "stolon"
          matchLabelKeys: [pod-template-hash]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    component: stolon-sentinel
                    stolon-cluster: "stolon"
      terminationGracePeriodSeconds: 33
      containers:
        - name: sentinel
          command: [stolon-sentinel, --initial-cluster-spec=/etc/stolon/spec/cluster-spec.json]
          image: "stolon-kubernetes:pg15"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          ports:
            - {name: metrics, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [sleep, "8"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STSENTINEL_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STSENTINEL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
          volumeMounts:
            - {name: spec, mountPath: /etc/stolon/spec, readOnly: true}
      volumes:
        - name: spec
          configMap:
            name: stolon-initial-cluster-spec

---
# Source: stolon/templates/keeper.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: stolon-keeper
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
    app.kubernetes.io/component: keeper
    component: stolon-keeper
spec:
  replicas: 3
  serviceName: stolon-keeper
  # A standby is not ready without its master, so it must not hold up the start of the master's pod.
  podManagementPolicy: Parallel
  # A rolling update waits until the sentinel has seen the restarted standby, which may be the next master.
  minReadySeconds: 5
  selector:
    matchLabels:
      component: stolon-keeper
      stolon-cluster: "stolon"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: stolon
        app.kubernetes.io/instance: "stolon"
        stolon-cluster: "stolon"
        app.kubernetes.io/component: keeper
        component: stolon-keeper
    spec:
      serviceAccountName: "stolon"
      automountServiceAccountToken: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              component: stolon-keeper
              stolon-cluster: "stolon"
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    component: stolon-keeper
                    stolon-cluster: "stolon"
      terminationGracePeriodSeconds: 120
      containers:
        - name: keeper
          # The keeper must be process 1 (doc/getting-started/containers.md). Its uid follows the ordinal of the pod.
          command: [bash, -c, 'exec stolon-keeper --uid "keeper${POD_NAME##*-}"']
          image: "stolon-kubernetes:pg15"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: peer, containerPort: 5490}
            - {name: metrics, containerPort: 8080}
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [sleep, "3"]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: STKEEPER_METRICS_LISTEN_ADDRESS, value: ":8080"}
            - {name: STOLON_CLUSTER_NAME, value: "stolon"}
            - {name: STOLON_STORE_BACKEND, value: kubernetes}
            - {name: STKEEPER_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
            # The locale of a new cluster. Its sort order is the same in every version of the image.
            - {name: LANG, value: C.UTF-8}
            - {name: STKEEPER_DATA_DIR, value: /stolon-data}
            - {name: STKEEPER_SWITCHOVER_ON_STOP, value: "true"}
            - {name: STKEEPER_PG_LISTEN_ADDRESS, value: $(POD_IP)}
            - {name: STKEEPER_PG_SU_USERNAME, value: "postgres"}
            - {name: STKEEPER_PG_SU_AUTH_METHOD, value: scram-sha-256}
            - {name: STKEEPER_PG_SU_PASSWORDFILE, value: /etc/stolon/passwords/superuser}
            - {name: STKEEPER_PG_REPL_USERNAME, value: "replication"}
            - {name: STKEEPER_PG_REPL_AUTH_METHOD, value: scram-sha-256}
            - {name: STKEEPER_PG_REPL_PASSWORDFILE, value: /etc/stolon/passwords/replication}
          volumeMounts:
            - {name: data, mountPath: /stolon-data}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
            - {name: passwords, mountPath: /etc/stolon/passwords, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: "256Mi"}
        - name: passwords
          secret:
            secretName: "stolon-passwords"
            defaultMode: 288 # 0440
            items:
              - {key: "superuser", path: superuser}
              - {key: "replication", path: replication}
  # Kubernetes keeps these claims when the StatefulSet is scaled down or deleted.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "10Gi"
---
# Source: stolon/templates/passwords.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded

---
# Source: stolon/templates/passwords.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]

---
# Source: stolon/templates/passwords.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon-passwords}
subjects:
  - {kind: ServiceAccount, name: stolon-passwords}

---
# Source: stolon/templates/passwords.yaml
apiVersion: batch/v1
kind: Job
metadata:
  name: stolon-passwords
  labels:
    app.kubernetes.io/name: stolon
    app.kubernetes.io/instance: "stolon"
    stolon-cluster: "stolon"
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: "2"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # A Job is immutable, so it has to be gone before "kubectl apply" changes the image.
  ttlSecondsAfterFinished: 10
  template:
    spec:
      serviceAccountName: stolon-passwords
      restartPolicy: OnFailure
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: create-passwords
          image: "stolon-kubernetes:pg15"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
          env:
            - {name: SECRET_NAME, value: "stolon-passwords"}
            - {name: CLUSTER_NAME, value: "stolon"}
            - {name: SUPERUSER_KEY, value: "superuser"}
            - {name: REPLICATION_KEY, value: "replication"}
          command:
            - bash
            - -c
            - |
              #!/bin/bash
              # Creates the Secret $SECRET_NAME with two random passwords. An existing Secret is never read or changed.
              # Neither the passwords nor the token appear in the arguments of a process.
              set -euo pipefail
              account=/var/run/secrets/kubernetes.io/serviceaccount
              host=$KUBERNETES_SERVICE_HOST
              [[ $host != *:* ]] || host="[$host]"
              url=https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(<$account/namespace)/secrets
              password() { od -An -N24 -tx1 /dev/urandom | tr -d ' \n'; }
              superuser=$(password)
              replication=$(password)
              secret() {
                printf '{"metadata": {"name": "%s", "labels": {"stolon-cluster": "%s"}},' "$SECRET_NAME" "$CLUSTER_NAME"
                printf '"stringData": {"%s": "%s", "%s": "%s"}}' "$SUPERUSER_KEY" "$superuser" "$REPLICATION_KEY" "$replication"
              }
              response=$(secret | curl --silent --show-error --max-time 30 --cacert $account/ca.crt \
                --header @<(printf 'Authorization: Bearer %s\n' "$(<$account/token)") --header 'Content-Type: application/json' \
                --data-binary @- --write-out '%{http_code}' "$url")
              status=${response: -3}
              case $status in
              2??) echo "created Secret $SECRET_NAME" ;;
              409) echo "Secret $SECRET_NAME exists and is kept" ;;
              *)
                echo "create Secret $SECRET_NAME: HTTP status $status: $(grep -o '"message":.*' <<<"$response")" >&2
                exit 1
                ;;
              esac

