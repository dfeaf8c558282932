{{- if eq (include "longshore.stateVolume" .) "shared" }}
{{- $accessMode := .Values.coordinator.persistence.accessMode | default "ReadWriteMany" }}
{{- if and (gt (int .Values.coordinator.replicas) 1) (ne $accessMode "ReadWriteMany") }}
{{- fail "more than one coordinator needs ReadWriteMany as coordinator.persistence.accessMode, or a bucket in coordinator.blobs" }}
{{- end }}
# Uploaded sources and sealed logs. A new leader needs those of the old one.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "longshore.sharedClaim" . }}
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
  # The database outlives the release, and its coordinators refuse any other directory.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [{{ $accessMode }}]
  {{- with .Values.coordinator.persistence.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.coordinator.persistence.size }}
{{- else }}
{{- include "longshore.protectSharedClaim" . }}
{{- end }}
