# longshore sandbox create --compose examples/sandboxes/compose/compose.yaml
services:
  main:
    image: busybox:latest
    command: sleep 86400
    volumes: ["uploads:/uploads"]
    depends_on: [web, files]
  web:
    build: web
    healthcheck: &listens {test: nc 127.0.0.1 80 -e true, interval: 200ms, retries: 50}
  files:
    image: busybox:latest
    command: httpd -f -h /uploads
    volumes: ["uploads:/uploads:ro"]
    healthcheck: *listens
volumes:
  uploads:
