{{- range $pool := .Values.pools }}
{{- $this := dict "root" $ "pool" $pool }}
{{- if include "longshore.pool.scaled" $this }}
{{- /* Not `merge` or `default`, which take a pool's 0 for a missing value. */}}
{{- $scaling := deepCopy $.Values.autoscaling }}
{{- range $key, $value := $pool.autoscaling }}{{ $_ := set $scaling $key $value }}{{ end }}
{{- if gt (int $scaling.minReplicas) (int $scaling.maxReplicas) }}
{{- fail (printf "minReplicas of the pool %s is more than its maxReplicas" $pool.name) }}
{{- end }}
{{- $prometheus := $scaling.prometheus }}
{{- if not $prometheus.url }}
{{- fail (printf "to scale the pool %s, set autoscaling.prometheus.url to the Prometheus that scrapes the coordinator" $pool.name) }}
{{- end }}
{{- if ne (empty $prometheus.authModes) (empty $prometheus.authenticationRef) }}
{{- fail "set both autoscaling.prometheus.authModes and autoscaling.prometheus.authenticationRef, or neither" }}
{{- end }}
{{- $ours := printf "namespace=%q,pod=~\"%s-coordinator-[0-9]+\"" $.Release.Namespace (include "longshore.fullname" $) }}
{{- $selector := $prometheus.selector | default $ours }}
{{- $name := include "longshore.pool.name" $this }}
{{- /* KEDA refuses a name of more than 63 characters, and puts `keda-hpa-` before it for the autoscaler's. */}}
{{- $short := ternary $name (printf "%s-%s" (trunc 45 $name) (sha256sum $name | trunc 8)) (le (len $name) 54) }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ $short }}
  labels: {{- include "longshore.pool.labels" $this | nindent 4 }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ $name }}
  minReplicaCount: {{ int $scaling.minReplicas }}
  maxReplicaCount: {{ int $scaling.maxReplicas }}
  {{- if eq (int $scaling.minReplicas) 0 }}
  cooldownPeriod: {{ int $scaling.scaleInAfterSeconds }}
  {{- end }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        # The wait goes on growing while a node starts. Without a limit, each burst would end at maxReplicas.
        scaleUp:
          policies:
            - {type: Percent, value: 100, periodSeconds: 60}
        # No wait does not mean no work. So one worker goes at a time. It takes no jobs while it drains, so the wait
        # shows at once whether it is missed.
        scaleDown:
          stabilizationWindowSeconds: {{ int $scaling.scaleInAfterSeconds }}
          policies:
            - {type: Pods, value: 1, periodSeconds: 60}
  triggers:
    - type: prometheus
      # A wait is not a load that workers share, as the default AverageValue assumes.
      metricType: Value
      metadata:
        serverAddress: {{ quote $prometheus.url }}
        # A pool has no series before its first worker or step, which counts as 0. Without a leader the result is empty.
        # KEDA removes the last worker only at 0, so a running step or sandbox counts as a wait of one millisecond.
        query: >-
          max(longshore_pool_oldest_wait_seconds{ {{- $selector }},pool={{ quote $pool.name }}}
          or 0.001 * max(longshore_pool_running{ {{- $selector }},pool={{ quote $pool.name }}} > bool 0)
          or 0 * longshore_leader{ {{- $selector }}})
          and max(longshore_leader{ {{- $selector }}}) == 1
        threshold: {{ int $scaling.waitSeconds | quote }}
        # An empty result is an error, so the pool keeps its size.
        ignoreNullValues: "false"
        {{- with $prometheus.authModes }}
        authModes: {{ quote . }}
        {{- end }}
      {{- with $prometheus.authenticationRef }}
      authenticationRef: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
