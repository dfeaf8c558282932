# The submitter chooses:
#
#   longshore run examples/parameters.yaml --set stage=production --set replicas=3 --set dry_run=false
name: parameters
parameters:
  stage: {default: staging, options: [staging, production]}
  replicas: {type: number, default: 1}
  dry_run: {default: true}
defaults:
  image: busybox:latest
steps:
  - name: plan
    run: echo "run ${{ run.id }} wants ${{ parameters.replicas * 2 }} cores in ${{ parameters.stage }}"

  - name: deploy
    needs: [plan]
    when: not parameters.dry_run
    run: echo "deployed to ${{ parameters.stage }}"
