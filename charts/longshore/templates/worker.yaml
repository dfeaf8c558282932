{{- $names := dict }}
{{- range $pool := .Values.pools }}
{{- if hasKey $names $pool.name }}{{ fail (printf "two of the pools have the name %s" $pool.name) }}{{ end }}
{{- $_ := set $names $pool.name true }}
{{- $this := dict "root" $ "pool" $pool }}
{{- $scaled := include "longshore.pool.scaled" $this }}
---
apiVersion: apps/v1
kind: {{ if $scaled }}Deployment{{ else }}DaemonSet{{ end }}
metadata:
  name: {{ include "longshore.pool.name" $this }}
  labels: {{- include "longshore.pool.labels" $this | nindent 4 }}
spec:
  {{- if $scaled }}
  # No `replicas`: each upgrade would undo what KEDA has set.
  # Kubernetes' default, after a whole drain.
  progressDeadlineSeconds: {{ add 600 (int $.Values.worker.terminationGracePeriodSeconds) }}
  {{- end }}
  # A worker that fails soon after its start stops the update.
  minReadySeconds: 10
  {{ if $scaled }}strategy{{ else }}updateStrategy{{ end }}:
    type: RollingUpdate
    rollingUpdate:
      # The old worker must have drained and left the state directory before the new one starts.
      maxSurge: 0
      maxUnavailable: {{ $.Values.worker.maxUnavailable }}
  selector:
    matchLabels: {{- include "longshore.pool.selector" $this | nindent 6 }}
  template: {{- include "longshore.pool.pod" $this | nindent 4 }}
{{- if $scaled }}
---
# A DaemonSet needs none: `kubectl drain` does not evict its pods.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "longshore.pool.name" $this }}
  labels: {{- include "longshore.pool.labels" $this | nindent 4 }}
spec:
  maxUnavailable: {{ $.Values.worker.maxUnavailable }}
  selector:
    matchLabels: {{- include "longshore.pool.selector" $this | nindent 6 }}
{{- end }}
{{- end }}
