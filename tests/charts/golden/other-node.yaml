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
        prometheus.io/port: '9000'
    spec:
      serviceAccountName: fleet-longshore
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 10
      containers:
      - name: worker
        image: registry.example.com/longshore:0.5.0
        imagePullPolicy: IfNotPresent
        command:
        - longshore
        - worker
        args:
        - --state=/srv/longshore/fleet-default
        - --pool=default
        - --slots=4
        - --drain=0
        - --metrics=0.0.0.0:9000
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
          value: '60'
        - name: LONGSHORE_LOG_FORMAT
          value: json
        - name: LONGSHORE_COORDINATOR
          value: http://fleet-longshore-coordinator:7420
        - name: LONGSHORE_DOCKER
          value: unix:///run/engine/engine.sock
        - name: LONGSHORE_HOST_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: LONGSHORE_STATE
          value: /srv/longshore
        - name: LONGSHORE_SNAPSHOTS
          value: auto
        - name: LONGSHORE_DISK_HIGH
          value: '80'
        ports:
        - name: metrics
          containerPort: 9000
        startupProbe:
          httpGet:
            path: /healthz
            port: metrics
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 720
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
            memory: 512Mi
          requests:
            cpu: 100m
            memory: 64Mi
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
          mountPath: /srv/longshore
        - name: tmp
          mountPath: /tmp
      volumes:
      - name: docker
        hostPath:
          path: /srv/engine/run
          type: Directory
      - name: state
        hostPath:
          path: /srv/longshore
          type: DirectoryOrCreate
      - name: tmp
        emptyDir: {}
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
  type: LoadBalancer
  selector:
    app.kubernetes.io/name: longshore
    app.kubernetes.io/instance: fleet
    app.kubernetes.io/component: coordinator
  ports:
  - name: http
    port: 7420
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
  annotations:
    example.com/role: longshore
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
  podManagementPolicy: Parallel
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
        - --listen=0.0.0.0:7420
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
          value: '60'
        - name: LONGSHORE_LOG_FORMAT
          value: json
        - name: LONGSHORE_LIMIT
          value: runs=100
        ports:
        - name: http
          containerPort: 7420
        startupProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
          failureThreshold: 720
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
      nodeSelector:
        example.com/role: control
      tolerations:
      - key: example.com/control
        operator: Exists
  volumeClaimTemplates:
  - metadata:
      name: state
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 20Gi
