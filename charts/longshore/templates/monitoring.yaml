{{- if .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "longshore.fullname" . }}
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "longshore.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: {{ .Values.metrics.podMonitor.interval }}
      # The coordinator serves its metrics only with a token.
      authorization:
        credentials: {{- include "longshore.tokenKey" . | nindent 10 }}
      {{- with include "longshore.tlsSecret" . }}
      scheme: https
      tlsConfig:
        # Prometheus connects to a pod's address, which no certificate names.
        serverName: {{ include "longshore.fullname" $ }}-coordinator
        {{- if include "longshore.caKey" $ }}
        ca:
          secret: {name: {{ quote . }}, key: {{ include "longshore.caKey" $ | quote }}}
        {{- end }}
      {{- end }}
    - port: metrics
      interval: {{ .Values.metrics.podMonitor.interval }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "longshore.fullname" . }}-dashboard
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    {{- with .Values.metrics.dashboard.labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  {{- /* Grafana's sidecar writes the files of all ConfigMaps into one directory, hence the prefix. */}}
  {{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
  longshore-{{ base $path }}: |- {{- $.Files.Get $path | nindent 4 }}
  {{- end }}
{{- end }}
{{- if .Values.metrics.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "longshore.fullname" . }}
  labels:
    {{- include "longshore.labels" . | nindent 4 }}
    {{- with .Values.metrics.alerts.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
