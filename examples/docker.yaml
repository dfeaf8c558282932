# `docker build` and `docker run` in a step. The step gets an Engine of its own, and never sees that of its host.
# That Engine is privileged, so it needs `--allow-privileged` of `longshore run` or `longshore worker`.
name: docker
steps:
  # The only file of the new image, so that the next step needs no network.
  - name: program
    image: busybox:musl
    workdir: /work
    run: cp /bin/busybox .
    outputs: [busybox]

  - name: build-and-run
    image: docker:dind
    services:
      - name: docker
        image: docker:dind
        privileged: true
        # Only on loopback, which the step shares: whoever reaches this port is root on the host.
        command: [dockerd, "--host=tcp://127.0.0.1:2375"]
        ready: {http: "http://docker:2375/_ping"}
    env:
      DOCKER_HOST: tcp://docker:2375
    inputs:
      - {from: program, target: /context}
    workdir: /context
    run: |
      printf 'FROM scratch\nCOPY busybox /\nENTRYPOINT ["/busybox", "echo"]\n' > Dockerfile
      docker build --tag echo .
      docker run --rm echo hello from a container in a step
