apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fleet-longshore-worker-fixed
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: fixed
spec:
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: fixed
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: worker
        longshore/pool: fixed
      annotations:
        checksum/secret: 7e6b28b31f6c65cd34bdae0d045f285b15d54d17b3fbc48a202a0c16c05a0839
        prometheus.io/scrape: 'true'
        prometheus.io/path: /metrics
        prometheus.io/port: '9464'
    spec:
      serviceAccountName: fleet-longshore
      automountServiceAccountToken: false
      hostPID: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 1825
      containers:
      - name: worker
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - worker
        args:
        - --state=/var/lib/longshore/fleet-fixed
        - --pool=fixed
        - --slots=2
        - --drain=1800
        - --metrics=0.0.0.0:9464
        env:
        - name: LONGSHORE_AMQP
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: url
        - name: LONGSHORE_TOKEN
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: token
        - name: LONGSHORE_PREFIX
          value: longshore
        - name: LONGSHORE_LEASE
          value: '30'
        - name: LONGSHORE_LOG_FORMAT
          value: json
        - name: LONGSHORE_COORDINATOR
          value: http://fleet-longshore-coordinator:8080
        - name: LONGSHORE_DISK_HIGH
          value: '75'
        - name: LONGSHORE_DOCKER
          value: unix:///run/engine/docker.sock
        - name: LONGSHORE_HOST_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: LONGSHORE_STATE
          value: /var/lib/longshore
        - name: LONGSHORE_SNAPSHOTS
          value: auto
        ports:
        - name: metrics
          containerPort: 9464
        startupProbe:
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 120
        livenessProbe:
          httpGet:
            path: /healthz
            port: metrics
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: metrics
          timeoutSeconds: 5
        securityContext:
          runAsUser: 0
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
            add:
            - DAC_OVERRIDE
        volumeMounts:
        - name: docker
          mountPath: /run/engine
          readOnly: true
          mountPropagation: HostToContainer
        - name: state
          mountPath: /var/lib/longshore
        - name: tmp
          mountPath: /tmp
        - name: data-root
          mountPath: /var/lib/docker
          readOnly: true
          mountPropagation: HostToContainer
        - name: containerd-root
          mountPath: /var/lib/containerd
          readOnly: true
          mountPropagation: HostToContainer
      volumes:
      - name: docker
        hostPath:
          path: /var/run
          type: Directory
      - name: state
        hostPath:
          path: /var/lib/longshore
          type: DirectoryOrCreate
      - name: tmp
        emptyDir: {}
      - name: data-root
        hostPath:
          path: /var/lib/docker
          type: DirectoryOrCreate
      - name: containerd-root
        hostPath:
          path: /var/lib/containerd
          type: DirectoryOrCreate
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fleet-longshore-worker-default
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: default
spec:
  progressDeadlineSeconds: 2425
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: default
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: worker
        longshore/pool: default
      annotations:
        checksum/secret: 7e6b28b31f6c65cd34bdae0d045f285b15d54d17b3fbc48a202a0c16c05a0839
        prometheus.io/scrape: 'true'
        prometheus.io/path: /metrics
        prometheus.io/port: '9464'
    spec:
      serviceAccountName: fleet-longshore
      automountServiceAccountToken: false
      hostPID: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 1825
      containers:
      - name: worker
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - worker
        args:
        - --state=/var/lib/longshore/fleet-default
        - --pool=default
        - --slots=4
        - --drain=1800
        - --metrics=0.0.0.0:9464
        env:
        - name: LONGSHORE_AMQP
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: url
        - name: LONGSHORE_TOKEN
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: token
        - name: LONGSHORE_PREFIX
          value: longshore
        - name: LONGSHORE_LEASE
          value: '30'
        - name: LONGSHORE_LOG_FORMAT
          value: json
        - name: LONGSHORE_COORDINATOR
          value: http://fleet-longshore-coordinator:8080
        - name: LONGSHORE_DISK_HIGH
          value: '75'
        - name: LONGSHORE_DOCKER
          value: unix:///run/engine/docker.sock
        - name: LONGSHORE_HOST_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: LONGSHORE_STATE
          value: /var/lib/longshore
        - name: LONGSHORE_SNAPSHOTS
          value: auto
        ports:
        - name: metrics
          containerPort: 9464
        startupProbe:
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 120
        livenessProbe:
          httpGet:
            path: /healthz
            port: metrics
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: metrics
          timeoutSeconds: 5
        securityContext:
          runAsUser: 0
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
            add:
            - DAC_OVERRIDE
        volumeMounts:
        - name: docker
          mountPath: /run/engine
          readOnly: true
          mountPropagation: HostToContainer
        - name: state
          mountPath: /var/lib/longshore
        - name: tmp
          mountPath: /tmp
        - name: data-root
          mountPath: /var/lib/docker
          readOnly: true
          mountPropagation: HostToContainer
        - name: containerd-root
          mountPath: /var/lib/containerd
          readOnly: true
          mountPropagation: HostToContainer
      volumes:
      - name: docker
        hostPath:
          path: /var/run
          type: Directory
      - name: state
        hostPath:
          path: /var/lib/longshore
          type: DirectoryOrCreate
      - name: tmp
        emptyDir: {}
      - name: data-root
        hostPath:
          path: /var/lib/docker
          type: DirectoryOrCreate
      - name: containerd-root
        hostPath:
          path: /var/lib/containerd
          type: DirectoryOrCreate
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: longshore
                app.kubernetes.io/instance: fleet
                app.kubernetes.io/component: worker
                longshore/pool: default
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fleet-longshore-worker-gpu
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: gpu
spec:
  progressDeadlineSeconds: 2425
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: gpu
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: worker
        longshore/pool: gpu
      annotations:
        checksum/secret: 7e6b28b31f6c65cd34bdae0d045f285b15d54d17b3fbc48a202a0c16c05a0839
        prometheus.io/scrape: 'true'
        prometheus.io/path: /metrics
        prometheus.io/port: '9464'
    spec:
      serviceAccountName: fleet-longshore
      automountServiceAccountToken: false
      hostPID: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 1825
      containers:
      - name: worker
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - worker
        args:
        - --state=/var/lib/longshore/fleet-gpu
        - --pool=gpu
        - --slots=1
        - --drain=1800
        - --metrics=0.0.0.0:9464
        env:
        - name: LONGSHORE_AMQP
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: url
        - name: LONGSHORE_TOKEN
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: token
        - name: LONGSHORE_PREFIX
          value: longshore
        - name: LONGSHORE_LEASE
          value: '30'
        - name: LONGSHORE_LOG_FORMAT
          value: json
        - name: LONGSHORE_COORDINATOR
          value: http://fleet-longshore-coordinator:8080
        - name: LONGSHORE_DISK_HIGH
          value: '75'
        - name: LONGSHORE_DOCKER
          value: unix:///run/engine/docker.sock
        - name: LONGSHORE_HOST_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: LONGSHORE_STATE
          value: /var/lib/longshore
        - name: LONGSHORE_SNAPSHOTS
          value: auto
        ports:
        - name: metrics
          containerPort: 9464
        startupProbe:
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 120
        livenessProbe:
          httpGet:
            path: /healthz
            port: metrics
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: metrics
          timeoutSeconds: 5
        securityContext:
          runAsUser: 0
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
            add:
            - DAC_OVERRIDE
        volumeMounts:
        - name: docker
          mountPath: /run/engine
          readOnly: true
          mountPropagation: HostToContainer
        - name: state
          mountPath: /var/lib/longshore
        - name: tmp
          mountPath: /tmp
        - name: data-root
          mountPath: /var/lib/docker
          readOnly: true
          mountPropagation: HostToContainer
        - name: containerd-root
          mountPath: /var/lib/containerd
          readOnly: true
          mountPropagation: HostToContainer
      volumes:
      - name: docker
        hostPath:
          path: /var/run
          type: Directory
      - name: state
        hostPath:
          path: /var/lib/longshore
          type: DirectoryOrCreate
      - name: tmp
        emptyDir: {}
      - name: data-root
        hostPath:
          path: /var/lib/docker
          type: DirectoryOrCreate
      - name: containerd-root
        hostPath:
          path: /var/lib/containerd
          type: DirectoryOrCreate
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/name: longshore
                app.kubernetes.io/instance: fleet
                app.kubernetes.io/component: worker
                longshore/pool: gpu
---
apiVersion: v1
kind: Pod
metadata:
  name: fleet-longshore-test
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
    longshore/pipeline: |
      name: helm-test
      timeout: 240s
      steps:
        - name: pool-fixed
          pool: "fixed"
          image: "busybox:1.37"
          run: echo the pool fixed runs steps
        - name: pool-default
          pool: "default"
          image: "busybox:1.37"
          run: echo the pool default runs steps
        - name: pool-gpu
          pool: "gpu"
          image: "busybox:1.37"
          run: echo the pool gpu runs steps
spec:
  restartPolicy: Never
  serviceAccountName: fleet-longshore
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile:
      type: RuntimeDefault
  containers:
  - name: test
    image: registry.example.com/longshore:0.5.0
    imagePullPolicy: IfNotPresent
    command:
    - longshore
    - submit
    args:
    - --coordinator=http://fleet-longshore-coordinator:8080
    - --watch
    - /etc/longshore/pipeline.yaml
    env:
    - name: LONGSHORE_TOKEN
      valueFrom:
        secretKeyRef:
          name: fleet-longshore
          key: token
    resources:
      requests:
        cpu: 10m
        memory: 32Mi
      limits:
        memory: 128Mi
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities:
        drop:
        - ALL
    volumeMounts:
    - name: pipeline
      mountPath: /etc/longshore
      readOnly: true
  volumes:
  - name: pipeline
    downwardAPI:
      items:
      - path: pipeline.yaml
        fieldRef:
          fieldPath: metadata.annotations['longshore/pipeline']
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fleet-longshore-worker-default
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: default
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: default
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fleet-longshore-worker-gpu
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: gpu
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: gpu
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: fleet-longshore-worker-default
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: default
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: fleet-longshore-worker-default
  minReplicaCount: 1
  maxReplicaCount: 10
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleUp:
          policies:
          - type: Percent
            value: 100
            periodSeconds: 60
        scaleDown:
          stabilizationWindowSeconds: 900
          policies:
          - type: Pods
            value: 1
            periodSeconds: 60
  triggers:
  - type: prometheus
    metricType: Value
    metadata:
      serverAddress: https://prometheus.example.com
      query: max(longshore_pool_oldest_wait_seconds{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+",pool="default"}
        or 0.001 * max(longshore_pool_running{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+",pool="default"}
        > bool 0) or 0 * longshore_leader{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+"}) and max(longshore_leader{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+"})
        == 1
      threshold: '30'
      ignoreNullValues: 'false'
      authModes: bearer
    authenticationRef:
      name: prometheus
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: fleet-longshore-worker-gpu
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: gpu
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: fleet-longshore-worker-gpu
  minReplicaCount: 0
  maxReplicaCount: 3
  cooldownPeriod: 3600
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleUp:
          policies:
          - type: Percent
            value: 100
            periodSeconds: 60
        scaleDown:
          stabilizationWindowSeconds: 3600
          policies:
          - type: Pods
            value: 1
            periodSeconds: 60
  triggers:
  - type: prometheus
    metricType: Value
    metadata:
      serverAddress: https://prometheus.example.com
      query: max(longshore_pool_oldest_wait_seconds{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+",pool="gpu"}
        or 0.001 * max(longshore_pool_running{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+",pool="gpu"} >
        bool 0) or 0 * longshore_leader{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+"}) and max(longshore_leader{namespace="default",pod=~"fleet-longshore-coordinator-[0-9]+"})
        == 1
      threshold: '120'
      ignoreNullValues: 'false'
      authModes: bearer
    authenticationRef:
      name: prometheus
---
apiVersion: v1
kind: Secret
metadata:
  name: fleet-longshore
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
type: Opaque
data:
  url: YW1xcDovL3VzZXI6cGFzc0ByYWJiaXRtcTo1Njcy
  token: dGhlLXRva2Vu
---
apiVersion: v1
kind: Service
metadata:
  name: fleet-longshore-coordinator
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: coordinator
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: coordinator
  ports:
  - name: http
    port: 8080
    targetPort: http
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fleet-longshore
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fleet-longshore-coordinator
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: coordinator
spec:
  serviceName: fleet-longshore-coordinator
  replicas: 1
  podManagementPolicy: OrderedReady
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: coordinator
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: coordinator
      annotations:
        checksum/secret: 7e6b28b31f6c65cd34bdae0d045f285b15d54d17b3fbc48a202a0c16c05a0839
    spec:
      serviceAccountName: fleet-longshore
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: coordinator
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - coordinator
        args:
        - --listen=0.0.0.0:8080
        - --state=/var/lib/longshore
        env:
        - name: LONGSHORE_AMQP
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: url
        - name: LONGSHORE_TOKEN
          valueFrom:
            secretKeyRef:
              name: fleet-longshore
              key: token
        - name: LONGSHORE_PREFIX
          value: longshore
        - name: LONGSHORE_LEASE
          value: '30'
        - name: LONGSHORE_LOG_FORMAT
          value: json
        ports:
        - name: http
          containerPort: 8080
        startupProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 120
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          timeoutSeconds: 5
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: 250m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop:
            - ALL
        volumeMounts:
        - name: state
          mountPath: /var/lib/longshore
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: tmp
        emptyDir: {}
  volumeClaimTemplates:
  - metadata:
      name: state
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
