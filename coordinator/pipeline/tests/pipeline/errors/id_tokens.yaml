name: p
defaults: {image: debian}
steps:
  - name: a
    secrets:
      - {name: STORED, lifetime: 5m}
      - {name: LONG, audience: cloud, lifetime: 1d}
      - {name: EMPTY, audience: ""}
    run: x
  - name: b
    secrets: [ID, {name: ID, audience: cloud, file: /run/id}]
    run: x
