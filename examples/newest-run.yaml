# On a fleet, a new run for a branch cancels the older one:
#
#   longshore submit examples/newest-run.yaml --set seconds=600
#   longshore submit examples/newest-run.yaml --watch
name: newest-run
parameters:
  branch: {default: main}
  seconds: {type: number, default: 0}
concurrency:
  group: preview-${{ parameters.branch }}
  cancel: true
steps:
  - name: preview
    image: busybox:latest
    command: [sleep, "${{ parameters.seconds }}"]
