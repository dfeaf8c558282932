{{- $database := and .Values.database.url (not .Values.database.existingSecret) }}
{{- $key := and .Values.secrets.key (not .Values.secrets.existingSecret) }}
{{- if or (not .Values.broker.existingSecret) (not .Values.auth.existingSecret) $database $key }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "longshore.fullname" . }}
  labels: {{- include "longshore.labels" . | nindent 4 }}
type: Opaque
stringData:
  {{- if not .Values.broker.existingSecret }}
  url: {{ .Values.broker.url | quote }}
  {{- end }}
  {{- if $database }}
  database: {{ .Values.database.url | quote }}
  {{- end }}
  {{- if $key }}
  secrets-key: {{ .Values.secrets.key | quote }}
  {{- end }}
  {{- if not .Values.auth.existingSecret }}
  token: {{ .Values.auth.token | quote }}
  {{- end }}
{{- end }}
