services:
  main: {image: "busybox:latest", command: sleep 3600}
  web:
    image: busybox:latest
    command: httpd -f -h /etc
    healthcheck: {test: "wget -qO- http://web/hostname", interval: 1s, retries: 60}
