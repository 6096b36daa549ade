# Three nodes; docs/operations/kubernetes.md says which Secret they need. Made of the chart by scripts/check manifests --write.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "ferricstore"
  labels:
    app.kubernetes.io/name: ferricstore
    app.kubernetes.io/instance: "ferricstore"
spec:
  podSelector:
    matchLabels:
      ferricstore/store: "ferricstore"
  ingress:
    - from:
        - podSelector:
            matchLabels:
              ferricstore/store: "ferricstore"
    - ports:
        - port: 6380
        - port: 6379
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "ferricstore"
  labels:
    app.kubernetes.io/name: ferricstore
    app.kubernetes.io/instance: "ferricstore"
spec:
  # Not maxUnavailable, which would follow a StatefulSet that was scaled by mistake.
  minAvailable: 2
  # A group that awaits `add-group`, or has no majority, would otherwise block every drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: ferricstore
      app.kubernetes.io/instance: "ferricstore"
---
# For clients. Every node serves them; a follower forwards their commands to the leader.
apiVersion: v1
kind: Service
metadata:
  name: "ferricstore"
  labels:
    app.kubernetes.io/name: ferricstore
    app.kubernetes.io/instance: "ferricstore"
spec:
  type: ClusterIP
  selector:
    ferricstore/store: "ferricstore"
  ports:
    - { name: redis, port: 6379 }
---
# Names for the nodes. None is ready before it has found the others.
apiVersion: v1
kind: Service
metadata:
  name: ferricstore-nodes
  labels:
    app.kubernetes.io/name: ferricstore
    app.kubernetes.io/instance: "ferricstore"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    ferricstore/store: "ferricstore"
  ports:
    - { name: health, port: 6380 }
    - { name: cluster, port: 6381 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "ferricstore"
  labels:
    app.kubernetes.io/name: ferricstore
    app.kubernetes.io/instance: "ferricstore"
  annotations:
    ferricstore/nodes: "3"
spec:
  replicas: 3
  serviceName: ferricstore-nodes
  # The first node does not get ready without the others.
  podManagementPolicy: Parallel
  # Time for a node to catch up before an update stops the next one.
  minReadySeconds: 30
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: ferricstore
      app.kubernetes.io/instance: "ferricstore"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ferricstore
        app.kubernetes.io/instance: "ferricstore"
        ferricstore/store: "ferricstore"
      annotations:
        prometheus.io/port: "6380"
        prometheus.io/scrape: "true"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 100
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: "kubernetes.io/hostname"
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: ferricstore
                  app.kubernetes.io/instance: "ferricstore"
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: ferricstore
              app.kubernetes.io/instance: "ferricstore"
      containers:
        - name: ferricstore
          image: "ferricstore:0.6.0"
          imagePullPolicy: IfNotPresent
          args:
            - start
          envFrom:
            - secretRef: { name: "ferricstore" }
          env:
            - { name: FERRICSTORE_BIND_SCHEDULERS, value: "off" }
            - { name: FERRICSTORE_CLUSTER_AUTO_REPLACE, value: "on" }
            - { name: FERRICSTORE_CLUSTER_PORT, value: "6381" }
            - { name: FERRICSTORE_DATA_DIR, value: "/data" }
            - { name: FERRICSTORE_DISTRIBUTION, value: "off" }
            - { name: FERRICSTORE_HEALTH_PORT, value: "6380" }
            - { name: FERRICSTORE_PORT, value: "6379" }
            # Kubernetes copies this label from the machine, by default from version 1.35 on.
            - name: FERRICSTORE_AVAILABILITY_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            - name: FERRICSTORE_CLUSTER_BOOTSTRAP
              valueFrom: { configMapKeyRef: { name: ferricstore-groups, key: bootstrap, optional: true } }
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: FERRICSTORE_NODE_NAME
              value: store@$(POD_NAME).ferricstore-nodes.$(POD_NAMESPACE).svc.cluster.local
            - name: FERRICSTORE_CLUSTER_NODES
              value: >-
                store@ferricstore-0.ferricstore-nodes.$(POD_NAMESPACE).svc.cluster.local
                store@ferricstore-1.ferricstore-nodes.$(POD_NAMESPACE).svc.cluster.local
                store@ferricstore-2.ferricstore-nodes.$(POD_NAMESPACE).svc.cluster.local
          ports:
            - { name: redis, containerPort: 6379 }
            - { name: health, containerPort: 6380 }
          # It answers while the store recovers, however long that takes.
          livenessProbe:
            httpGet: { path: /health/live, port: health }
            timeoutSeconds: 5
            failureThreshold: 12
          # An election is over before the Service would lose its nodes.
          readinessProbe:
            httpGet: { path: /health/ready, port: health }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: "/data" }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: "20Gi"
