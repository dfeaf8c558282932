name: ci
defaults: {image: debian}
steps:
  - name: configure
    run: ./configure
  - name: build
    from: configur
    run: make
  - name: test
    needs: [bulid, lint]
    run: make check
