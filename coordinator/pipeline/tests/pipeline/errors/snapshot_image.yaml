name: ci
steps:
  - name: a
    image: longshore/cache:0123456789
    run: cat /secret
  - name: b
    image: docker.io/longshore/w1:0123456789-1
    run: cat /secret
