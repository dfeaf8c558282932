name: format-2
defaults: {image: longshore-test/busybox}
steps:
  - {name: build, cache: {ttl: 1d}, run: echo built | tee /result}
  - {name: test, from: build, cache: true, run: cat /result}
