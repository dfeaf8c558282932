name: services
steps:
  - name: test
    image: longshore-test/busybox:latest
    services: [{name: web, image: "longshore-test/busybox:latest", command: [sleep, "600"]}]
    cache: true
    run: echo tested
