name: ci
defaults: {image: debian}
steps:
  - name: Lint: fix
    run: make
