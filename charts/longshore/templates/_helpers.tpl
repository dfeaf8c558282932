{{- define "longshore.fullname" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" }}{{ end }}
{{- end }}

{{- define "longshore.labels" -}}
{{- /* A version may have a `+`, as Flux adds it. A label may not. */ -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "longshore.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "longshore.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "longshore.brokerSecret" -}}
{{- if .Values.broker.existingSecret }}{{ .Values.broker.existingSecret }}
{{- else if .Values.broker.url }}{{ include "longshore.fullname" . }}
{{- else }}{{ fail "set broker.url, or set broker.existingSecret to the name of a Secret that has it" }}{{ end }}
{{- end }}

{{- define "longshore.tokenSecret" -}}
{{- if .Values.auth.existingSecret }}{{ .Values.auth.existingSecret }}
{{- else if .Values.auth.token }}{{ include "longshore.fullname" . }}
{{- else }}{{ fail "set auth.token, or set auth.existingSecret to the name of a Secret that has it: without a token the coordinator listens only on loopback" }}{{ end }}
{{- end }}

{{- define "longshore.tokenKey" -}}
name: {{ include "longshore.tokenSecret" . | quote }}
key: {{ if .Values.auth.existingSecret }}{{ quote .Values.auth.existingSecretKey }}{{ else }}token{{ end }}
{{- end }}

{{- /* Empty without a database. */ -}}
{{- define "longshore.databaseSecret" -}}
{{- if .Values.database.existingSecret }}{{ .Values.database.existingSecret }}
{{- else if .Values.database.url }}{{ include "longshore.fullname" . }}
{{- else if gt (int .Values.coordinator.replicas) 1 }}{{ fail "for more than one coordinator (coordinator.replicas), set database.url, or set database.existingSecret to the name of a Secret that has it: only one coordinator can use SQLite" }}{{ end }}
{{- end }}

{{- /* Empty without a key for secrets. */ -}}
{{- define "longshore.keySecret" -}}
{{- if .Values.secrets.existingSecret }}{{ .Values.secrets.existingSecret }}
{{- else if .Values.secrets.key }}{{ include "longshore.fullname" . }}{{ end }}
{{- end }}

{{- /* Empty without logins for registries. */ -}}
{{- define "longshore.registrySecret" -}}
{{- with .Values.worker.registry }}
{{- if .existingSecret }}{{ .existingSecret }}
{{- else if .credentials }}{{ include "longshore.fullname" $ }}-registry{{ end }}
{{- end }}
{{- end }}

{{- /* Empty without TLS. */ -}}
{{- define "longshore.tlsSecret" -}}
{{ dig "existingSecret" "" (.Values.tls | default dict) }}
{{- end }}

{{- /* The key of the authority in that Secret. Empty without TLS, or if clients trust that authority anyway. */ -}}
{{- define "longshore.caKey" -}}
{{- if include "longshore.tlsSecret" . }}{{ dig "caKey" "ca.crt" .Values.tls }}{{ end }}
{{- end }}

{{- /* The next three let a client trust that authority. It does not get the coordinator's key. */ -}}
{{- define "longshore.ca.env" -}}
- name: SSL_CERT_FILE
  value: /etc/longshore-ca/ca.crt
# With the file alone, the image's own authorities would not count.
- name: SSL_CERT_DIR
  value: /etc/ssl/certs
{{- end }}

{{- define "longshore.ca.mount" -}}
- name: ca
  mountPath: /etc/longshore-ca
  readOnly: true
{{- end }}

{{- define "longshore.ca.volume" -}}
- name: ca
  secret:
    secretName: {{ include "longshore.tlsSecret" . | quote }}
    items:
      - key: {{ include "longshore.caKey" . | quote }}
        path: ca.crt
{{- end }}

{{- define "longshore.scheme" -}}
http{{ if include "longshore.tlsSecret" . }}s{{ end }}
{{- end }}

{{- define "longshore.coordinatorUrl" -}}
{{ include "longshore.scheme" . }}://{{ include "longshore.fullname" . }}-coordinator:{{ .Values.coordinator.port }}
{{- end }}

{{- /* Settings of both processes. They are variables, since arguments would show the secrets to other users. */ -}}
{{- define "longshore.env" -}}
- name: LONGSHORE_AMQP
  valueFrom:
    secretKeyRef:
      name: {{ include "longshore.brokerSecret" . | quote }}
      key: {{ if .Values.broker.existingSecret }}{{ quote .Values.broker.existingSecretKey }}{{ else }}url{{ end }}
- name: LONGSHORE_TOKEN
  valueFrom:
    secretKeyRef: {{- include "longshore.tokenKey" . | nindent 6 }}
- name: LONGSHORE_PREFIX
  value: {{ .Values.broker.prefix | quote }}
- name: LONGSHORE_LEASE
  value: {{ .Values.leaseSeconds | quote }}
- name: LONGSHORE_LOG_FORMAT
  value: json
{{- end }}

{{- /* Of both processes. Takes a dict of `root` and `port`. */ -}}
{{- define "longshore.probes" -}}
# Nothing answers until the store is open. Not /readyz: a restart does not bring back a broker or an Engine.
startupProbe:
  httpGet: {path: /healthz, port: {{ .port }}}
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: {{ div (add (int (.root.Values.startupSeconds | default 600)) 4) 5 }}
# A busy process may need more than the default second. A standby replays the journal long after its start.
livenessProbe:
  httpGet: {path: /healthz, port: {{ .port }}}
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: {path: /readyz, port: {{ .port }}}
  timeoutSeconds: 5
{{- end }}

{{- define "longshore.annotations" -}}
{{- if .root.Values.metrics.annotations }}
prometheus.io/scrape: "true"
prometheus.io/path: /metrics
prometheus.io/port: {{ .port | quote }}
{{- end }}
{{- end }}
