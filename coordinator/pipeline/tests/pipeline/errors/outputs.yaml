name: p
defaults: {image: debian}
steps:
  - name: build
    outputs: [../dist, "a[", ""]
    run: make
  - name: lint
    run: lint
  - name: use
    inputs:
      - {from: build, path: "*.xml", target: app}
    run: use
