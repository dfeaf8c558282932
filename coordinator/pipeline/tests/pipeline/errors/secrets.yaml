name: p
defaults: {image: debian}
steps:
  - name: a
    secrets:
      - NPM-TOKEN
      - {name: KEY, file: key.pem}
      - {name: KEY, file: /proc/key}
    run: x
  - name: b
    secrets: [{name: KEY, value: abc}]
    run: x
