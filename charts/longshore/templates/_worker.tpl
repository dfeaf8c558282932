{{- /* What the objects of a pool share. Each template takes a dict of `root` and `pool`. */ -}}

{{- define "longshore.pool.name" -}}
{{ include "longshore.fullname" .root }}-worker-{{ .pool.name }}
{{- end }}

{{- define "longshore.pool.labels" -}}
{{ include "longshore.labels" .root }}
app.kubernetes.io/component: worker
longshore/pool: {{ quote .pool.name }}
{{- end }}

{{- define "longshore.pool.selector" -}}
{{ include "longshore.selector" .root }}
app.kubernetes.io/component: worker
longshore/pool: {{ quote .pool.name }}
{{- end }}

{{- /* Empty unless KEDA scales the pool. */ -}}
{{- define "longshore.pool.scaled" -}}
{{- if dig "autoscaling" "enabled" false .pool }}true{{ end }}
{{- end }}

{{- /* Takes limits alone, and writes them as a flag's value. As JSON, a large number has no exponent. */ -}}
{{- define "longshore.limits" -}}
{{- $pairs := list }}
{{- range $name, $value := . }}{{ $pairs = append $pairs (printf "%s=%s" $name (toJson $value | trimAll "\"")) }}{{ end }}
{{- join "," $pairs }}
{{- end }}

{{- /*
Takes the root. These are variables instead of flags, so that `longshore doctor` in the pod has them too, and so that
older workers ignore those that they do not know. Each gives way to `extraEnv`, because a name may occur only once.
*/ -}}
{{- define "longshore.worker.env" -}}
{{- $worker := .Values.worker }}
{{- $own := dict
  "LONGSHORE_COORDINATOR" (dict "value" (include "longshore.coordinatorUrl" .))
  "LONGSHORE_DOCKER" (dict "value" (printf "unix:///run/engine/%s" (base $worker.docker.socket)))
  "LONGSHORE_STATE" (dict "value" $worker.stateHostPath)
  "LONGSHORE_HOST_NAME" (dict "valueFrom" (dict "fieldRef" (dict "fieldPath" "spec.nodeName")))
  "LONGSHORE_DISK_HIGH" (dict "value" (dig "diskHigh" 75 $worker | toString)) }}
{{- range $worker.extraEnv }}
{{- /* An operator's lower limit may be above the chart's upper one. */}}
{{- $_ := unset $own (replace "LONGSHORE_DISK_LOW" "LONGSHORE_DISK_HIGH" .name) }}
{{- end }}
{{- $variables := list }}
{{- range $name, $source := $own }}{{ $variables = append $variables (set $source "name" $name) }}{{ end }}
{{- with $variables }}{{ toYaml . }}{{ end }}
{{- end }}

{{- define "longshore.pool.pod" -}}
{{- $root := .root }}
{{- $pool := .pool }}
{{- $worker := $root.Values.worker }}
{{- $containerdRoot := dig "containerdRoot" "/var/lib/containerd" $worker.docker }}
{{- if or (not $worker.docker.dataRoot) (eq $containerdRoot (toString $worker.docker.dataRoot)) }}{{ $containerdRoot = "" }}{{ end }}
{{- $ca := include "longshore.caKey" $root }}
{{- $stepCa := dig "caCert" "existingSecret" "" $worker }}
{{- $logins := include "longshore.registrySecret" $root -}}
metadata:
  labels: {{- include "longshore.pool.labels" . | nindent 4 }}
  annotations:
    checksum/secret: {{ include (print $root.Template.BasePath "/secret.yaml") $root | sha256sum }}
    {{- include "longshore.annotations" (dict "root" $root "port" $worker.metricsPort) | nindent 4 }}
spec:
  serviceAccountName: {{ include "longshore.fullname" $root }}
  automountServiceAccountToken: false
  {{- if $worker.hostPID }}
  # Workers identify a supervisor by the process id of its socket's peer, which is 0 across sibling pid namespaces.
  hostPID: true
  {{- end }}
  {{- with dig "priorityClassName" "system-node-critical" $worker }}
  # Only the worker can free the disk that its snapshots fill, so the kubelet must not evict it for disk pressure.
  priorityClassName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: {{ int $worker.terminationGracePeriodSeconds }}
  {{- with $root.Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  containers:
    - name: worker
      image: {{ include "longshore.image" $root }}
      imagePullPolicy: {{ $root.Values.image.pullPolicy }}
      command: [longshore, worker]
      args:
        - --state={{ $worker.stateHostPath }}/{{ $root.Release.Name }}-{{ $pool.name }}
        - --pool={{ $pool.name }}
        - --slots={{ $pool.slots }}
        {{- with $pool.hostMemory }}
        - --host-memory={{ . }}
        {{- end }}
        {{- with $pool.hostCpus }}
        - --host-cpus={{ . }}
        {{- end }}
        {{- with $pool.gpus }}
        - --gpus={{ join "," . }}
        {{- end }}
        {{- range $name, $dir := $pool.datasets }}
        - {{ printf "--dataset=%s=%s" $name $dir | quote }}
        {{- end }}
        {{- if $pool.allowPrivileged }}
        - --allow-privileged
        {{- end }}
        {{- with $pool.defaultLimits }}
        - --default-limits={{ include "longshore.limits" . }}
        {{- end }}
        {{- with $pool.maxLimits }}
        - --max-limits={{ include "longshore.limits" . }}
        {{- end }}
        {{- if gt (float64 $pool.memoryHeadroom) 1.0 }}
        - --memory-headroom={{ $pool.memoryHeadroom }}
        {{- end }}
        {{- with $pool.networkAllow }}
        - {{ join "," . | printf "--network-allow=%s" | quote }}
        {{- end }}
        {{- with $pool.networkDeny }}
        - {{ join "," . | printf "--network-deny=%s" | quote }}
        {{- end }}
        {{- with $pool.runtime }}
        - --runtime={{ . }}
        {{- end }}
        {{- with $pool.pull }}
        - --pull={{ . }}
        {{- end }}
        {{- if $stepCa }}
        - --ca-cert=/etc/longshore-step-ca/ca.crt
        {{- end }}
        {{- with $worker.registry.repository }}
        - --registry={{ . }}
        {{- end }}
        # SIGTERM drains. A preStop hook with `longshore drain` would leave the node's next worker drained too.
        - --drain={{ max 0 (sub (int $worker.terminationGracePeriodSeconds) 25) }}
        - --metrics=0.0.0.0:{{ $worker.metricsPort }}
      env: {{- include "longshore.env" $root | nindent 8 }}
        {{- include "longshore.worker.env" $root | nindent 8 }}
        # A variable instead of a flag, so that the chart also starts workers before 0.4.0.
        - name: LONGSHORE_SNAPSHOTS
          value: {{ dig "snapshots" "auto" $worker }}
        {{- if $logins }}
        - name: DOCKER_CONFIG
          value: /etc/longshore/docker
        {{- end }}
        {{- if $ca }}{{ include "longshore.ca.env" $root | nindent 8 }}{{ end }}
        {{- with $worker.extraEnv }}{{ toYaml . | nindent 8 }}{{ end }}
      ports:
        - name: metrics
          containerPort: {{ $worker.metricsPort }}
      {{- include "longshore.probes" (dict "root" $root "port" "metrics") | nindent 6 }}
      {{- with $pool.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        # The Engine's socket belongs to root.
        runAsUser: 0
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
      volumeMounts:
        # The socket's directory, since a restarted Engine makes a new socket. Not at its path on the node: /var/run is
        # a link to /run, and would cover what Kubernetes mounts there. A socket works on a read-only mount.
        - name: docker
          mountPath: /run/engine
          readOnly: true
          # Otherwise the pod would hold on to the mounts of all containers that ran when it started.
          mountPropagation: HostToContainer
        # At the same path as on the node: the worker gives the Engine paths in this directory.
        - name: state
          mountPath: {{ $worker.stateHostPath }}
        - name: tmp
          mountPath: /tmp
        {{- range $index, $dir := values (default dict $pool.datasets) | uniq | sortAlpha }}
        - name: dataset-{{ $index }}
          mountPath: {{ quote $dir }}
          readOnly: true
          mountPropagation: HostToContainer
        {{- end }}
        {{- with $worker.docker.dataRoot }}
        - name: data-root
          mountPath: {{ . }}
          readOnly: true
          mountPropagation: HostToContainer
        {{- end }}
        {{- with $containerdRoot }}
        # The worker follows the paths in a container's mount options to its layers.
        - name: containerd-root
          mountPath: {{ . }}
          readOnly: true
          mountPropagation: HostToContainer
        {{- end }}
        {{- if $logins }}
        # Without subPath, so that a changed Secret reaches the running worker.
        - name: registry
          mountPath: /etc/longshore/docker
          readOnly: true
        {{- end }}
        {{- if $stepCa }}
        - name: step-ca
          mountPath: /etc/longshore-step-ca
          readOnly: true
        {{- end }}
        {{- if $ca }}{{ include "longshore.ca.mount" $root | nindent 8 }}{{ end }}
  volumes:
    {{- if $ca }}{{ include "longshore.ca.volume" $root | nindent 4 }}{{ end }}
    {{- with $stepCa }}
    - name: step-ca
      secret:
        secretName: {{ quote . }}
        items:
          - key: {{ dig "caCert" "existingSecretKey" "ca.crt" $worker | quote }}
            path: ca.crt
    {{- end }}
    - name: docker
      hostPath: {path: {{ dir $worker.docker.socket }}, type: Directory}
    - name: state
      hostPath: {path: {{ $worker.stateHostPath }}, type: DirectoryOrCreate}
    - name: tmp
      emptyDir: {}
    {{- range $index, $dir := values (default dict $pool.datasets) | uniq | sortAlpha }}
    - name: dataset-{{ $index }}
      hostPath: {path: {{ quote $dir }}, type: Directory}
    {{- end }}
    {{- with $worker.docker.dataRoot }}
    - name: data-root
      hostPath: {path: {{ . }}, type: DirectoryOrCreate}
    {{- end }}
    {{- with $containerdRoot }}
    - name: containerd-root
      hostPath: {path: {{ . }}, type: DirectoryOrCreate}
    {{- end }}
    {{- if $logins }}
    - name: registry
      secret:
        secretName: {{ quote $logins }}
        defaultMode: 0400
        items:
          - key: {{ if $worker.registry.existingSecret }}{{ quote $worker.registry.existingSecretKey }}{{ else }}.dockerconfigjson{{ end }}
            path: config.json
    {{- end }}
  {{- if include "longshore.pool.scaled" . }}
  # Two workers of a pool on one node would share a state directory.
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "longshore.pool.selector" . | nindent 14 }}
  {{- end }}
  {{- with $pool.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $pool.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}
