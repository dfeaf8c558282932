{{- if .Values.tests.enabled }}
{{- $ca := include "longshore.caKey" . }}
# Passes only if the Service, the token, the broker, and a worker and an Engine of each pool work.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "longshore.fullname" . }}-test
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    # The pod stays until the next test, for `helm test --logs`.
    helm.sh/hook-delete-policy: before-hook-creation
    # Not in a ConfigMap: `helm test --logs` takes every object of a test for a pod.
    longshore/pipeline: |
      name: helm-test
      timeout: {{ int .Values.tests.timeoutSeconds }}s
      steps:
        {{- range .Values.pools }}
        - name: pool-{{ .name }}
          pool: {{ quote .name }}
          image: {{ quote $.Values.tests.stepImage }}
          run: echo the pool {{ .name }} runs steps
        {{- end }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ include "longshore.fullname" . }}
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: test
      image: {{ include "longshore.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [longshore, submit]
      args:
        - --coordinator={{ include "longshore.coordinatorUrl" . }}
        - --watch
        - /etc/longshore/pipeline.yaml
      env:
        - name: LONGSHORE_TOKEN
          valueFrom:
            secretKeyRef: {{- include "longshore.tokenKey" . | nindent 14 }}
        {{- if $ca }}{{ include "longshore.ca.env" . | nindent 8 }}{{ end }}
      resources:
        requests: {cpu: 10m, memory: 32Mi}
        limits: {memory: 128Mi}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts:
        - name: pipeline
          mountPath: /etc/longshore
          readOnly: true
        {{- if $ca }}{{ include "longshore.ca.mount" . | nindent 8 }}{{ end }}
  volumes:
    {{- if $ca }}{{ include "longshore.ca.volume" . | nindent 4 }}{{ end }}
    - name: pipeline
      downwardAPI:
        items:
          - path: pipeline.yaml
            fieldRef: {fieldPath: "metadata.annotations['longshore/pipeline']"}
  {{- with .Values.coordinator.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.coordinator.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
