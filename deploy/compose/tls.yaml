# Adds TLS to compose.yaml, with the files in tls/ (docs/guides/compose.md).
x-client: &client
  environment:
    LONGSHORE_COORDINATOR: https://coordinator:7420
    SSL_CERT_FILE: /etc/longshore-ca.crt
    # With the file alone, the image's own authorities would not count.
    SSL_CERT_DIR: /etc/ssl/certs
  volumes: ["./tls/ca.crt:/etc/longshore-ca.crt:ro"]

services:
  coordinator:
    environment:
      LONGSHORE_ADVERTISE: https://coordinator:7420
      LONGSHORE_TLS_CERT: /etc/longshore-tls/tls.crt
      LONGSHORE_TLS_KEY: /etc/longshore-tls/tls.key
    # The directory, so that a replaced file reaches the running coordinator.
    volumes: ["./tls:/etc/longshore-tls:ro"]
  worker-1: *client
  worker-2: *client
  cli: *client
  prometheus: *client

configs:
  coordinator:
    content: '[{"targets": ["coordinator:7420"], "labels": {"__scheme__": "https"}}]'
