# For code that nobody trusts: TLS, strict workers, and a pool with limits under gVisor.
image: {repository: registry.example.com/longshore}
broker: {url: "amqp://user:pass@rabbitmq:5672"}
auth: {token: the-token, strictWorkers: true}
tls: {existingSecret: longshore-tls}
pools:
  - name: untrusted
    slots: 8
    defaultLimits: {memory: 2GiB, cpus: 0.5}
    memoryHeadroom: 1.5
    maxLimits: {memory: 8GiB, cpus: 4, pids: 1000000, disk: 10GiB}
    networkAllow: ["mirror.internal:443", 10.1.0.0/16]
    networkDeny: ["*.example.org", "2001:db8::/32"]
    runtime: runsc
    pull: 12h
worker: {caCert: {existingSecret: company-ca}}
metrics: {podMonitor: {enabled: true}}
