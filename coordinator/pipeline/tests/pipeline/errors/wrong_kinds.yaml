name: 5
steps:
  - name: a
    image:
    needs: build
    run: [make]
    retry: 11
    keep_going: yes
    exclusive: 1
    network: bridged
    resources: {cpus: two, memory: 512, pids: 0}
    snapshot: {when: always}
    timeout: 90
    env: [A=1]
    user: true
