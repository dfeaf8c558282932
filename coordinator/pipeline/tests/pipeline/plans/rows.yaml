name: rows
steps:
  - name: list
    image: alpine
    outputs: [tasks.jsonl]
    run: ./list > tasks.jsonl
  - name: answer
    image: ${{ row.image }}
    for_each: {step: list, file: tasks.jsonl, key: id, repeat: 3, parallel: 20, min_passed: 80%}
    resources: {gpus: 1}
    run: ./answer "$LONGSHORE_ROW"
  - name: test
    from: answer
    fresh: true
    timeout: ${{ row.seconds }}s
    command: [./test, "${{ row.id }}"]
