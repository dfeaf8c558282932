# A step reaches its services by name, without a network and on the bridge.
name: service
defaults:
  image: busybox:latest
  services:
    - name: web
      image: busybox:latest
      command: [sh, -c, "cat /sys/fs/cgroup/memory.max >/tmp/limit; exec httpd -f -p 8080 -h /tmp"]
      resources: {memory: 48MiB}
      ready: {http: "http://web:8080/limit"}
steps:
  - name: none
    run: &ask echo "limit=$(wget -qO- http://web:8080/limit)" >>"$LONGSHORE_OUTPUT"
  - {name: bridge, network: bridge, run: *ask}
