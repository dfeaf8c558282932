# A server runs beside the step, which reaches it by its name. ci.yaml does this with Postgres.
name: services
steps:
  - name: fetch
    image: busybox:latest
    services:
      - name: web
        image: busybox:latest
        env:
          GREETING: hello from the service
        command: [sh, -c, 'echo "$GREETING" > /tmp/index.html; exec httpd -f -vv -p 8080 -h /tmp']
        # The step's command starts once this answers.
        ready: {http: "http://web:8080/"}
        resources: {memory: 64MiB}
    run: wget -q -O - http://web:8080/index.html

  # The log of each service is among its step's outputs.
  - name: requests
    image: busybox:latest
    inputs:
      - {from: fetch, path: .services/web.log, target: /logs}
    run: grep url /logs/web.log
