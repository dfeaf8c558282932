name: format-3
defaults: {image: longshore-test/busybox}
steps:
  - name: list
    outputs: [word]
    run: echo built > word; echo 'parts=["a", "b"]' >> "$LONGSHORE_OUTPUT"
  - name: each
    matrix: {part: "${{ steps.list.parts }}"}
    inputs: [{from: list, target: /in}]
    env: {PART: "${{ matrix.part }}"}
    outputs: [result]
    run: echo "$(cat /in/word) $PART" | tee result
  - {name: report, when: failed, run: "true"}
