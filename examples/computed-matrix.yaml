# A step finds out what there is to test, and the run gets an instance for each.
name: computed-matrix
defaults:
  image: busybox:latest
  workdir: /packages
steps:
  - name: find
    run: |
      mkdir api cli web
      touch api/test.sh web/test.sh
      echo tested=$(ls */test.sh | cut -d/ -f1) >> "$LONGSHORE_OUTPUT"

  # A value that is a JSON list, such as ["api", "web"], needs no `split`.
  - name: test
    from: find
    matrix:
      package: ${{ steps.find.tested | split }}
    env:
      PACKAGE: ${{ matrix.package }}
    run: sh "$PACKAGE/test.sh" && echo "$PACKAGE is fine" | tee result
    outputs: [result]

  - name: summary
    inputs:
      - {from: test, target: /results}
    run: cat /results/*/result
