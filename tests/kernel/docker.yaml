# The container that is left running must end with the step.
name: docker
steps:
  - name: inside
    image: docker:dind
    docker: true
    network: {allow: [guest]}
    workdir: /work
    run: |
      docker version
      tar -cC /usr/bin busybox | docker import - box
      docker run --detach --name left --memory 48m --volume /work:/work box /busybox sleep 3600
      docker exec left /busybox wget -qO /work/ready http://guest:7420/readyz
      test -e ready
      echo "limit=$(docker exec left /busybox cat /sys/fs/cgroup/memory.max)" >>"$LONGSHORE_OUTPUT"
