# Several pools on nodes of their own. One has a name that YAML reads as a number.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token}
pools:
  - name: default
    slots: 8
    hostMemory: 60GiB
    hostCpus: 7.5
    gpus: [0, 1]
    datasets: {imagenet: /mnt/shared/imagenet, llama: /mnt/models/llama}
    nodeSelector: {example.com/pool: default}
    resources: {limits: {memory: 1Gi}}
  - name: docker
    slots: 1
    allowPrivileged: true
    nodeSelector: {example.com/pool: docker}
    tolerations: [{key: example.com/privileged, operator: Exists, effect: NoSchedule}]
  - {name: "2024", slots: 2}
worker: {maxUnavailable: 25%, terminationGracePeriodSeconds: 3600}
