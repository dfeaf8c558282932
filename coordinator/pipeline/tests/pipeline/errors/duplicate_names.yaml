name: ci
defaults: {image: debian}
steps:
  - name: build
    run: make
  - name: build
    run: make all
