name: p
defaults: {image: debian}
steps:
  - name: a
    services:
      - {name: My_DB, image: postgres}
      - {name: two, image: nginx, ready: {port: 80, command: "true"}}
      - {name: web, image: nginx, ready: {http: "https://web/"}}
    run: x
  - name: b
    services:
      - {name: one, image: redis, ready: {port: 6379}}
      - {name: two, image: redis, ready: {port: 6379}}
    run: x
  - name: c
    services: [{name: db, image: postgres, ports: [5432]}]
    run: x
