# Files go from step to step, whatever their images and hosts, and out of the run:
#
#   longshore run examples/outputs.yaml
#   longshore get last summary -o results
name: outputs
defaults:
  image: busybox:latest
  workdir: /work
steps:
  - name: build
    run: |
      mkdir dist
      printf '#!/bin/sh\necho "hello, $1"\n' > dist/greet
      chmod +x dist/greet
    outputs: [dist/]

  # `inputs` waits for `build`, and copies the content of its dist/ to /app.
  - name: test
    matrix:
      who: [ada, linus]
    inputs:
      - {from: build, path: dist/, target: /app}
    run: |
      mkdir reports
      /app/greet ${{ matrix.who }} > reports/greeting.txt
    outputs: ["reports/*.txt"]

  # Each instance of a matrix gets its own directory: /reports/who=ada, /reports/who=linus.
  - name: summary
    inputs:
      - {from: test, path: reports/, target: /reports}
    run: grep hello /reports/*/greeting.txt | tee summary.txt
    outputs: [summary.txt]
