---
# Source: oxkeeper/templates/policies.yaml
# Without quorum authentication, anyone who reaches ports 2888 and 3888 can join as a server.
# This policy does not affect probes or `kubectl port-forward`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: oxkeeper
  labels:
    app.kubernetes.io/instance: oxkeeper
    app.kubernetes.io/name: oxkeeper
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: oxkeeper
      app.kubernetes.io/name: oxkeeper
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: client
    - ports:
        - port: metrics
    - ports:
        - port: quorum
        - port: election
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: oxkeeper
              app.kubernetes.io/name: oxkeeper

---
# Source: oxkeeper/templates/policies.yaml
# Node drains evict one member at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: oxkeeper
  labels:
    app.kubernetes.io/instance: oxkeeper
    app.kubernetes.io/name: oxkeeper
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: oxkeeper
---
# Source: oxkeeper/templates/services.yaml
# DNS names of the members, which must resolve before the pods are ready.
apiVersion: v1
kind: Service
metadata:
  name: oxkeeper-members
  labels:
    app.kubernetes.io/instance: oxkeeper
    app.kubernetes.io/name: oxkeeper
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/instance: oxkeeper
  ports:
    - { name: client, port: 2181 }
    - { name: quorum, port: 2888 }
    - { name: election, port: 3888 }
    - { name: metrics, port: 7000, targetPort: metrics }
---
# Source: oxkeeper/templates/services.yaml
# Routes clients to the ready members.
apiVersion: v1
kind: Service
metadata:
  name: oxkeeper
  labels:
    app.kubernetes.io/instance: oxkeeper
    app.kubernetes.io/name: oxkeeper
spec:
  selector:
    app.kubernetes.io/name: oxkeeper
    app.kubernetes.io/instance: oxkeeper
  ports:
    - { name: client, port: 2181, targetPort: client }

---
# Source: oxkeeper/templates/members.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: oxkeeper
  labels:
    app.kubernetes.io/instance: oxkeeper
    app.kubernetes.io/name: oxkeeper
spec:
  serviceName: oxkeeper-members
  replicas: 3
  # No pod is ready without a quorum, so the pods must start in parallel.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: oxkeeper
      app.kubernetes.io/instance: oxkeeper
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: oxkeeper
        app.kubernetes.io/name: oxkeeper
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/instance: oxkeeper
                  app.kubernetes.io/name: oxkeeper
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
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
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: oxkeeper
            app.kubernetes.io/name: oxkeeper
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
      - labelSelector:
          matchLabels:
            app.kubernetes.io/instance: oxkeeper
            app.kubernetes.io/name: oxkeeper
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: oxkeeper
          image: "oxkeeper:0.11.0"
          imagePullPolicy: IfNotPresent
          env:
            - name: ZOO_SERVERS
              value: >-
                server.1=oxkeeper-0.oxkeeper-members:2888:3888;2181
                server.2=oxkeeper-1.oxkeeper-members:2888:3888;2181
                server.3=oxkeeper-2.oxkeeper-members:2888:3888;2181
            - name: ZOO_AUTOPURGE_PURGEINTERVAL
              value: "1"
            - name: ZOO_DATA_LOG_DIR
              value: "/data"
            - name: ZOO_STANDALONE_ENABLED
              value: "false"
            - name: ZOO_CFG_EXTRA
              value: >-
                electionPortBindRetry=0
                metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
                metricsProvider.httpPort=7000
                oxkeeper.autoReconfig=true
          ports:
            - { name: client, containerPort: 2181 }
            - { name: quorum, containerPort: 2888 }
            - { name: election, containerPort: 3888 }
            - { name: admin, containerPort: 8080 }
            - { name: metrics, containerPort: 7000 }
          # Allows ten minutes to load a large tree.
          startupProbe:
            httpGet: { path: /livez, port: admin }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: admin }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: conf, mountPath: /conf }
      volumes:
        # zoo.cfg is regenerated for each pod, so that changed variables take effect.
        - { name: conf, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
