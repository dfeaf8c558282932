apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fleet-longshore-worker-2024
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: '2024'
spec:
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 25%
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: '2024'
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: worker
        longshore/pool: '2024'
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
      terminationGracePeriodSeconds: 3600
      containers:
      - name: worker
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - worker
        args:
        - --state=/var/lib/longshore/fleet-2024
        - --pool=2024
        - --slots=2
        - --drain=3575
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
kind: DaemonSet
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
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 25%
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
      terminationGracePeriodSeconds: 3600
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
        - --slots=8
        - --host-memory=60GiB
        - --host-cpus=7.5
        - --gpus=0,1
        - --dataset=imagenet=/mnt/shared/imagenet
        - --dataset=llama=/mnt/models/llama
        - --drain=3575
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
        resources:
          limits:
            memory: 1Gi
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
        - name: dataset-0
          mountPath: /mnt/models/llama
          readOnly: true
          mountPropagation: HostToContainer
        - name: dataset-1
          mountPath: /mnt/shared/imagenet
          readOnly: true
          mountPropagation: HostToContainer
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
      - name: dataset-0
        hostPath:
          path: /mnt/models/llama
          type: Directory
      - name: dataset-1
        hostPath:
          path: /mnt/shared/imagenet
          type: Directory
      - name: data-root
        hostPath:
          path: /var/lib/docker
          type: DirectoryOrCreate
      - name: containerd-root
        hostPath:
          path: /var/lib/containerd
          type: DirectoryOrCreate
      nodeSelector:
        example.com/pool: default
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fleet-longshore-worker-docker
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: docker
spec:
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: 0
      maxUnavailable: 25%
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
      app.kubernetes.io/component: worker
      longshore/pool: docker
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: worker
        longshore/pool: docker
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
      terminationGracePeriodSeconds: 3600
      containers:
      - name: worker
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - worker
        args:
        - --state=/var/lib/longshore/fleet-docker
        - --pool=docker
        - --slots=1
        - --allow-privileged
        - --drain=3575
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
      nodeSelector:
        example.com/pool: docker
      tolerations:
      - effect: NoSchedule
        key: example.com/privileged
        operator: Exists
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
        - name: pool-default
          pool: "default"
          image: "busybox:1.37"
          run: echo the pool default runs steps
        - name: pool-docker
          pool: "docker"
          image: "busybox:1.37"
          run: echo the pool docker runs steps
        - name: pool-2024
          pool: "2024"
          image: "busybox:1.37"
          run: echo the pool 2024 runs steps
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
