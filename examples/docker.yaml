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
    docker: true
    inputs:
      - {from: program, target: /context}
    workdir: /context
    run: |
      printf 'FROM scratch\nCOPY busybox /\nENTRYPOINT ["/busybox"]\n' > Dockerfile
      docker build --tag tools .
      echo hello from a container in a step > greeting
      docker run --rm --volume "$PWD:/work" tools cat /work/greeting
