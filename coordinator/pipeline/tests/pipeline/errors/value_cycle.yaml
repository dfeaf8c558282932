name: p
defaults: {image: debian}
steps:
  - name: build
    run: echo ${{ steps.build.version }}
