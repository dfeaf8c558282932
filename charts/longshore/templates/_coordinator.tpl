{{- /*
The choices of coordinator.yaml that an upgrade must not change by itself. They ask the cluster what the release has.
Where no cluster answers, they keep to what the chart of 0.2.0 rendered, unless a newer value says otherwise.
*/ -}}

{{- /* Empty under `helm template` and Argo CD. A cluster answers with a list, also if that has no items. */ -}}
{{- define "longshore.seesCluster" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{- /* Immutable. Under OrderedReady, no update replaces a pod that is not ready, not even the one that repairs it. */ -}}
{{- define "longshore.podManagementPolicy" -}}
{{- if .Values.coordinator.podManagementPolicy }}{{ .Values.coordinator.podManagementPolicy }}
{{- else if include "longshore.databaseSecret" . }}Parallel
{{- else if include "longshore.seesCluster" . }}
{{- $name := printf "%s-coordinator" (include "longshore.fullname" .) }}
{{- lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "podManagementPolicy" "Parallel" }}
{{- else }}OrderedReady{{ end }}
{{- end }}

{{- /* Empty unless `extraEnv` names a bucket. */ -}}
{{- define "longshore.bucketInEnv" -}}
{{- range .Values.coordinator.extraEnv }}
{{- if eq .name "LONGSHORE_BLOBS" }}
{{- if $.Values.coordinator.blobs }}{{ fail "set coordinator.blobs or LONGSHORE_BLOBS in coordinator.extraEnv, not both" }}{{ end }}
{{- with .value }}true{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* What holds `--state`: an `own` claim for SQLite, a `shared` one, or `scratch` space beside Postgres and a bucket. */ -}}
{{- define "longshore.stateVolume" -}}
{{- $bucketInEnv := include "longshore.bucketInEnv" . }}
{{- if not (include "longshore.databaseSecret" .) }}own
{{- else if .Values.coordinator.blobs }}scratch
{{- else if and $bucketInEnv (include "longshore.seesCluster" .) }}
{{- /* A claim that is there may have blobs from before the bucket, which are still read. */}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "longshore.sharedClaim" .) }}shared{{ else }}scratch{{ end }}
{{- else }}shared{{ end }}
{{- end }}

{{- define "longshore.sharedClaim" -}}
{{ include "longshore.fullname" . }}-coordinators
{{- end }}

{{- /* An upgrade deletes what the chart no longer renders, unless the object in the cluster says `keep`. 0.2.0's does not. */ -}}
{{- define "longshore.protectSharedClaim" -}}
{{- $name := include "longshore.sharedClaim" . }}
{{- with lookup "v1" "PersistentVolumeClaim" .Release.Namespace $name }}
{{- if ne (dig "metadata" "annotations" "helm.sh/resource-policy" "" .) "keep" }}
{{- fail (printf "these values would delete the volume claim %s with its logs and blobs. Keep it, then upgrade again: kubectl --namespace %s annotate pvc %s helm.sh/resource-policy=keep" $name $.Release.Namespace $name) }}
{{- end }}
{{- end }}
{{- end }}
