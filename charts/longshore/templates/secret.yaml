{{- $database := and .Values.database.url (not .Values.database.existingSecret) }}
{{- $key := and .Values.secrets.key (not .Values.secrets.existingSecret) }}
{{- if or (not .Values.broker.existingSecret) (not .Values.auth.existingSecret) $database $key }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "longshore.fullname" . }}
  labels: {{- include "longshore.labels" . | nindent 4 }}
type: Opaque
# Not stringData: an upgrade cannot remove its keys, so a password would stay after its value is gone.
data:
  {{- if not .Values.broker.existingSecret }}
  url: {{ .Values.broker.url | b64enc | quote }}
  {{- end }}
  {{- if $database }}
  database: {{ .Values.database.url | b64enc | quote }}
  {{- end }}
  {{- if $key }}
  secrets-key: {{ .Values.secrets.key | b64enc | quote }}
  {{- end }}
  {{- if not .Values.auth.existingSecret }}
  token: {{ .Values.auth.token | b64enc | quote }}
  {{- end }}
{{- end }}
