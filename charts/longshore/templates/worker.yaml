{{- range $pool := .Values.pools }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ include "longshore.fullname" $ }}-worker-{{ $pool.name }}
  labels:
    {{- include "longshore.labels" $ | nindent 4 }}
    app.kubernetes.io/component: worker
    longshore/pool: {{ $pool.name }}
spec:
  selector:
    matchLabels:
      {{- include "longshore.selector" $ | nindent 6 }}
      app.kubernetes.io/component: worker
      longshore/pool: {{ $pool.name }}
  template:
    metadata:
      labels:
        {{- include "longshore.labels" $ | nindent 8 }}
        app.kubernetes.io/component: worker
        longshore/pool: {{ $pool.name }}
      annotations:
        checksum/secret: {{ include (print $.Template.BasePath "/secret.yaml") $ | sha256sum }}
        {{- include "longshore.annotations" (dict "root" $ "port" $.Values.worker.metricsPort) | nindent 8 }}
    spec:
      serviceAccountName: {{ include "longshore.fullname" $ }}
      automountServiceAccountToken: false
      {{- if $.Values.worker.hostPID }}
      # Workers identify a supervisor by the process id of its socket's peer, which is 0 across sibling pid namespaces.
      hostPID: true
      {{- end }}
      terminationGracePeriodSeconds: {{ $.Values.worker.terminationGracePeriodSeconds }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: worker
          image: {{ include "longshore.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [longshore, worker]
          args:
            - --coordinator=http://{{ include "longshore.fullname" $ }}-coordinator:{{ $.Values.coordinator.port }}
            - --docker=unix://{{ $.Values.worker.docker.socket }}
            - --state={{ $.Values.worker.stateHostPath }}/{{ $.Release.Name }}-{{ $pool.name }}
            - --pool={{ $pool.name }}
            - --slots={{ $pool.slots }}
            {{- if $pool.allowPrivileged }}
            - --allow-privileged
            {{- end }}
            - --drain={{ max 0 (sub (int $.Values.worker.terminationGracePeriodSeconds) 25) }}
            - --metrics=0.0.0.0:{{ $.Values.worker.metricsPort }}
          env: {{- include "longshore.env" $ | nindent 12 }}
          ports:
            - name: metrics
              containerPort: {{ $.Values.worker.metricsPort }}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          resources: {{- toYaml $pool.resources | nindent 12 }}
          securityContext:
            # The Engine's socket belongs to root. The container needs no other rights of root.
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
          volumeMounts:
            - name: docker
              mountPath: {{ $.Values.worker.docker.socket }}
            # At the same path as on the node: the worker gives the Engine paths in this directory.
            - name: state
              mountPath: {{ $.Values.worker.stateHostPath }}
            - name: tmp
              mountPath: /tmp
            {{- with $.Values.worker.docker.dataRoot }}
            - name: data-root
              mountPath: {{ . }}
              readOnly: true
            {{- end }}
      volumes:
        - name: docker
          hostPath: {path: {{ $.Values.worker.docker.socket }}, type: Socket}
        - name: state
          hostPath: {path: {{ $.Values.worker.stateHostPath }}, type: DirectoryOrCreate}
        - name: tmp
          emptyDir: {}
        {{- with $.Values.worker.docker.dataRoot }}
        - name: data-root
          hostPath: {path: {{ . }}, type: DirectoryOrCreate}
        {{- end }}
      {{- with $pool.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $pool.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
