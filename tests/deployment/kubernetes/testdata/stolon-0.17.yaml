# Manifests as users of 0.17 have them: the containers start as root, drop privileges with gosu, and
# have no security context and no HTTP probes. The Secret and the Service have the chart's names,
# which tests/lib/kubecluster expects.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: stolon}
rules:
  - {apiGroups: [""], resources: [pods, configmaps, events], verbs: ["*"]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: stolon}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: stolon}
subjects: [{kind: ServiceAccount, name: default}]
---
apiVersion: v1
kind: Secret
metadata: {name: stolon-passwords}
stringData: {superuser: only-for-this-test}
---
apiVersion: v1
kind: Service
metadata: {name: stolon-proxy}
spec:
  selector: {component: stolon-proxy, stolon-cluster: legacy}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: stolon-sentinel}
spec:
  replicas: 2
  selector:
    matchLabels: {component: stolon-sentinel, stolon-cluster: legacy}
  template:
    metadata:
      labels: {component: stolon-sentinel, stolon-cluster: legacy}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: sentinel
          image: stolon-kubernetes:pg18
          command:
            - /bin/bash
            - -ec
            - |
              exec gosu stolon stolon-sentinel
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STSENTINEL_CLUSTER_NAME
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['stolon-cluster']"}}
            - {name: STSENTINEL_STORE_BACKEND, value: kubernetes}
            - {name: STSENTINEL_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STSENTINEL_METRICS_LISTEN_ADDRESS, value: "0.0.0.0:8080"}
            - {name: STOLONCTL_CLUSTER_NAME, value: legacy}
            - {name: STOLONCTL_STORE_BACKEND, value: kubernetes}
            - {name: STOLONCTL_KUBE_RESOURCE_KIND, value: configmap}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: stolon-proxy}
spec:
  replicas: 2
  selector:
    matchLabels: {component: stolon-proxy, stolon-cluster: legacy}
  template:
    metadata:
      labels: {component: stolon-proxy, stolon-cluster: legacy}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: proxy
          image: stolon-kubernetes:pg18
          command:
            - /bin/bash
            - -ec
            - |
              exec gosu stolon stolon-proxy
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STPROXY_CLUSTER_NAME
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['stolon-cluster']"}}
            - {name: STPROXY_STORE_BACKEND, value: kubernetes}
            - {name: STPROXY_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STPROXY_METRICS_LISTEN_ADDRESS, value: "0.0.0.0:8080"}
            - {name: STPROXY_LISTEN_ADDRESS, value: 0.0.0.0}
          readinessProbe:
            tcpSocket: {port: 5432}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: stolon-keeper}
spec:
  replicas: 3
  serviceName: stolon-keeper
  selector:
    matchLabels: {component: stolon-keeper, stolon-cluster: legacy}
  template:
    metadata:
      labels: {component: stolon-keeper, stolon-cluster: legacy}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: keeper
          image: stolon-kubernetes:pg18
          command:
            - /bin/bash
            - -ec
            - |
              name=$(hostname)
              export STKEEPER_UID=keeper${name##*-}
              export STKEEPER_PG_LISTEN_ADDRESS=$(hostname -i)
              chown stolon:stolon /stolon-data
              exec gosu stolon stolon-keeper --data-dir /stolon-data
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: STKEEPER_CLUSTER_NAME
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['stolon-cluster']"}}
            - {name: STKEEPER_STORE_BACKEND, value: kubernetes}
            - {name: STKEEPER_KUBE_RESOURCE_KIND, value: configmap}
            - {name: STKEEPER_METRICS_LISTEN_ADDRESS, value: "0.0.0.0:8080"}
            - {name: STKEEPER_PG_REPL_USERNAME, value: replication}
            - {name: STKEEPER_PG_REPL_PASSWORD, value: also-only-for-this-test}
            - {name: STKEEPER_PG_SU_USERNAME, value: postgres}
            - {name: STKEEPER_PG_SU_PASSWORDFILE, value: /etc/secrets/superuser}
          volumeMounts:
            - {name: data, mountPath: /stolon-data}
            - {name: passwords, mountPath: /etc/secrets}
      volumes:
        - name: passwords
          secret: {secretName: stolon-passwords}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
