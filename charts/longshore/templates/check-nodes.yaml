{{- /* Creates nothing. Without this check, an install whose coordinator fits on no node only times out. */}}
{{- if and .Values.checkNodes .Release.IsInstall (not .Values.coordinator.tolerations) }}
{{- $nodes := (lookup "v1" "Node" "" "").items }}
{{- $open := false }}
{{- range $nodes }}
{{- $tainted := false }}
{{- range dig "spec" "taints" list . }}
{{- /* Kubernetes removes its own taints when the node has recovered. */}}
{{- if and (ne .effect "PreferNoSchedule") (not (hasPrefix "node.kubernetes.io/" .key)) }}{{ $tainted = true }}{{ end }}
{{- end }}
{{- if not $tainted }}{{ $open = true }}{{ end }}
{{- end }}
{{- if and $nodes (not $open) }}
{{- fail "every node has a taint, so the coordinator would stay pending. Add a node without one. On a cluster of one node, remove the workers' taint: kubectl taint node NODE longshore/pool-" }}
{{- end }}
{{- end }}
