# Files pass through a reused container, and then through a snapshot.
name: chain
defaults: {image: "busybox:latest", workdir: /work, user: tester}
steps:
  - name: first
    sources: [{path: ., target: /work}]
    run: |
      echo first >steps
      # AppArmor must let the supervisor kill this.
      tail -f /dev/null &
      echo "profile=$(cat /proc/self/attr/current)" >>"$LONGSHORE_OUTPUT"
  - name: reused
    from: first
    snapshot: always
    run: |
      test -z "$(pidof tail)"
      echo reused >>steps
  - name: new
    from: reused
    outputs: [steps]
    run: |
      test -O chain.yaml
      echo new >>steps
