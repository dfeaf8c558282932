{{- $database := include "longshore.databaseSecret" . }}
{{- $key := include "longshore.keySecret" . }}
{{- $tls := include "longshore.tlsSecret" . }}
{{- $ca := and $database (include "longshore.caKey" .) }}
{{- $state := include "longshore.stateVolume" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "longshore.fullname" . }}-coordinator
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
spec:
  type: {{ .Values.coordinator.service.type }}
  selector:
    {{- include "longshore.selector" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
  ports:
    - name: http
      port: {{ .Values.coordinator.port }}
      targetPort: http
{{- if $database }}
---
# Gives each coordinator its own DNS name, by which the others reach it. A leader must be reachable before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "longshore.fullname" . }}-coordinators
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "longshore.selector" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
  ports:
    - name: http
      port: {{ .Values.coordinator.port }}
      targetPort: http
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "longshore.fullname" . }}-coordinator
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
spec:
  serviceName: {{ include "longshore.fullname" . }}-coordinator{{ if $database }}s{{ end }}
  replicas: {{ .Values.coordinator.replicas }}
  podManagementPolicy: {{ include "longshore.podManagementPolicy" . }}
  selector:
    matchLabels:
      {{- include "longshore.selector" . | nindent 6 }}
      app.kubernetes.io/component: coordinator
  template:
    metadata:
      labels:
        {{- include "longshore.labels" . | nindent 8 }}
        app.kubernetes.io/component: coordinator
      annotations:
        checksum/secret: {{ include (print $.Template.BasePath "/secret.yaml") . | sha256sum }}
    spec:
      serviceAccountName: {{ include "longshore.fullname" . }}
      automountServiceAccountToken: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        # Otherwise the kubelet visits every blob and log before each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: coordinator
          image: {{ include "longshore.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [longshore, coordinator]
          args:
            - --listen=0.0.0.0:{{ .Values.coordinator.port }}
            - --state=/var/lib/longshore
            {{- if $key }}
            - --secrets-key=/etc/longshore/secrets-key
            {{- end }}
            {{- if $tls }}
            - --tls-cert=/etc/longshore-tls/tls.crt
            - --tls-key=/etc/longshore-tls/tls.key
            {{- end }}
            {{- with .Values.coordinator.publicUrl }}
            - {{ print "--public-url=" . | quote }}
            {{- end }}
            {{- if .Values.auth.strictWorkers }}
            - --strict-workers
            {{- end }}
          env: {{- include "longshore.env" . | nindent 12 }}
            {{- with .Values.coordinator.keep }}
            - name: LONGSHORE_KEEP
              value: {{ quote . }}
            {{- end }}
            {{- with .Values.coordinator.keepSandboxes }}
            - name: LONGSHORE_KEEP_SANDBOXES
              value: {{ quote . }}
            {{- end }}
            {{- with .Values.coordinator.keepBytes }}
            - name: LONGSHORE_KEEP_BYTES
              value: {{ quote . }}
            {{- end }}
            {{- with .Values.coordinator.blobs }}
            - name: LONGSHORE_BLOBS
              value: {{ quote . }}
            {{- end }}
            {{- if $database }}
            - name: LONGSHORE_DATABASE
              valueFrom:
                secretKeyRef:
                  name: {{ quote $database }}
                  key: {{ if .Values.database.existingSecret }}{{ quote .Values.database.existingSecretKey }}{{ else }}database{{ end }}
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            # The Service sends requests to any coordinator, and a standby forwards some of them to the leader at this URL.
            # It has a DNS name, since an IPv6 address would need brackets.
            - name: LONGSHORE_ADVERTISE
              value: {{ include "longshore.scheme" . }}://$(POD_NAME).{{ include "longshore.fullname" . }}-coordinators.{{ .Release.Namespace }}.svc:{{ .Values.coordinator.port }}
            {{- end }}
            {{- if $ca }}{{ include "longshore.ca.env" . | nindent 12 }}{{ end }}
            {{- with .Values.coordinator.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - name: http
              containerPort: {{ .Values.coordinator.port }}
          {{- include "longshore.probes" (dict "root" . "port" "http") | nindent 10 }}
          resources: {{- toYaml .Values.coordinator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - name: state
              mountPath: /var/lib/longshore
            - name: tmp
              mountPath: /tmp
            {{- if $key }}
            - name: secrets-key
              mountPath: /etc/longshore
              readOnly: true
            {{- end }}
            {{- if $tls }}
            # Without subPath, so that a renewed certificate reaches the running coordinator.
            - name: tls
              mountPath: /etc/longshore-tls
              readOnly: true
            {{- end }}
            {{- if $ca }}{{ include "longshore.ca.mount" . | nindent 12 }}{{ end }}
      volumes:
        {{- if $ca }}{{ include "longshore.ca.volume" . | nindent 8 }}{{ end }}
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ quote $tls }}
            defaultMode: 0440
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
        {{- end }}
        {{- if $key }}
        - name: secrets-key
          secret:
            secretName: {{ quote $key }}
            defaultMode: 0440
            items:
              - key: {{ if .Values.secrets.existingSecret }}{{ quote .Values.secrets.existingSecretKey }}{{ else }}secrets-key{{ end }}
                path: secrets-key
        {{- end }}
        - name: tmp
          emptyDir: {}
        {{- if eq $state "shared" }}
        - name: state
          persistentVolumeClaim:
            claimName: {{ include "longshore.sharedClaim" . }}
        {{- else if eq $state "scratch" }}
        # Only uploads on their way to the bucket.
        - name: state
          emptyDir: {}
        {{- end }}
      {{- if gt (int .Values.coordinator.replicas) 1 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "longshore.selector" . | nindent 20 }}
                    app.kubernetes.io/component: coordinator
      {{- end }}
      {{- with .Values.coordinator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.coordinator.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- if eq $state "own" }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.coordinator.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.coordinator.persistence.size }}
  {{- end }}
{{- if gt (int .Values.coordinator.replicas) 1 }}
---
# When a node is drained, its coordinator stays until another one is ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "longshore.fullname" . }}-coordinator
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
spec:
  minAvailable: 1
  selector:
    matchLabels:
      {{- include "longshore.selector" . | nindent 6 }}
      app.kubernetes.io/component: coordinator
{{- end }}
