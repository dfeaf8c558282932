apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fleet-longshore-worker-untrusted
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
    app.kubernetes.io/component: worker
    longshore/pool: untrusted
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
      longshore/pool: untrusted
  template:
    metadata:
      labels:
        helm.sh/chart: longshore-0.5.0
        app.kubernetes.io/name: longshore
        app.kubernetes.io/instance: fleet
        app.kubernetes.io/version: 0.5.0
        app.kubernetes.io/managed-by: Helm
        app.kubernetes.io/component: worker
        longshore/pool: untrusted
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
        - --state=/var/lib/longshore/fleet-untrusted
        - --pool=untrusted
        - --slots=8
        - --default-limits=cpus=0.5,memory=2GiB
        - --max-limits=cpus=4,disk=10GiB,memory=8GiB,pids=1000000
        - --memory-headroom=1.5
        - --network-allow=mirror.internal:443,10.1.0.0/16
        - --network-deny=*.example.org,2001:db8::/32
        - --runtime=runsc
        - --pull=12h
        - --ca-cert=/etc/longshore-step-ca/ca.crt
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
          value: https://fleet-longshore-coordinator:8080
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
        - name: SSL_CERT_FILE
          value: /etc/longshore-ca/ca.crt
        - name: SSL_CERT_DIR
          value: /etc/ssl/certs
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
        - name: step-ca
          mountPath: /etc/longshore-step-ca
          readOnly: true
        - name: ca
          mountPath: /etc/longshore-ca
          readOnly: true
      volumes:
      - name: ca
        secret:
          secretName: longshore-tls
          items:
          - key: ca.crt
            path: ca.crt
      - name: step-ca
        secret:
          secretName: company-ca
          items:
          - key: ca.crt
            path: ca.crt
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
        - name: pool-untrusted
          pool: "untrusted"
          image: "busybox:1.37"
          run: echo the pool untrusted runs steps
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
    - --coordinator=https://fleet-longshore-coordinator:8080
    - --watch
    - /etc/longshore/pipeline.yaml
    env:
    - name: LONGSHORE_TOKEN
      valueFrom:
        secretKeyRef:
          name: fleet-longshore
          key: token
    - name: SSL_CERT_FILE
      value: /etc/longshore-ca/ca.crt
    - name: SSL_CERT_DIR
      value: /etc/ssl/certs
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
    - name: ca
      mountPath: /etc/longshore-ca
      readOnly: true
  volumes:
  - name: ca
    secret:
      secretName: longshore-tls
      items:
      - key: ca.crt
        path: ca.crt
  - name: pipeline
    downwardAPI:
      items:
      - path: pipeline.yaml
        fieldRef:
          fieldPath: metadata.annotations['longshore/pipeline']
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: fleet-longshore
  labels:
    helm.sh/chart: longshore-0.5.0
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/version: 0.5.0
    app.kubernetes.io/managed-by: Helm
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: longshore
      app.kubernetes.io/instance: fleet
  podMetricsEndpoints:
  - port: http
    interval: 15s
    authorization:
      credentials:
        name: fleet-longshore
        key: token
    scheme: https
    tlsConfig:
      serverName: fleet-longshore-coordinator
      ca:
        secret:
          name: longshore-tls
          key: ca.crt
  - port: metrics
    interval: 15s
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
        - --tls-cert=/etc/longshore-tls/tls.crt
        - --tls-key=/etc/longshore-tls/tls.key
        - --strict-workers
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
        - name: tls
          mountPath: /etc/longshore-tls
          readOnly: true
      volumes:
      - name: tls
        secret:
          secretName: longshore-tls
          defaultMode: 288
          items:
          - key: tls.crt
            path: tls.crt
          - key: tls.key
            path: tls.key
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
