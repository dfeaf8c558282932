{{- /* Apart from secret.yaml, whose checksum restarts the pods: workers read this one at each pull. */}}
{{- if and .Values.worker.registry.credentials (not .Values.worker.registry.existingSecret) }}
{{- $auths := dict }}
{{- range .Values.worker.registry.credentials }}
{{- /* Docker's file has its default registry under this name. */}}
{{- $registry := ternary "https://index.docker.io/v1/" .registry (eq .registry "docker.io") }}
{{- $_ := set $auths $registry (dict "auth" (printf "%s:%s" .username .password | b64enc)) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "longshore.registrySecret" . }}
  labels: {{- include "longshore.labels" . | nindent 4 }}
type: kubernetes.io/dockerconfigjson
data:
  .dockerconfigjson: {{ dict "auths" $auths | toJson | b64enc | quote }}
{{- end }}
