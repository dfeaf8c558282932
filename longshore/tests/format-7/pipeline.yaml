name: rows
steps:
  - name: answer
    image: longshore-test/busybox:latest
    for_each: {file: tasks.jsonl, key: id, min_passed: 50%}
    env: {ANSWER: "${{ row.answer }}"}
    run: echo $ANSWER > /answer; echo answer=$ANSWER >> $LONGSHORE_OUTPUT
    outputs: [/answer]
  - name: check
    from: answer
    run: cat /answer; grep -q 1 /answer
