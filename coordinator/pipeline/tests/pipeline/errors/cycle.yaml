name: ci
defaults: {image: debian}
steps:
  - name: a
    needs: [b]
    run: make
  - name: b
    from: c
    run: make
  - name: c
    needs: [a]
    run: make
  - name: d
    needs: [a, d]
    run: make
