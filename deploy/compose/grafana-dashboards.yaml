apiVersion: 1
providers:
  - name: longshore
    type: file
    options:
      path: /etc/grafana/dashboards
