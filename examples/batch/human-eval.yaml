# The 164 tasks of HumanEval: an answer for each, then its hidden tests. docs/guides/batch.md explains it.
#
#   examples/batch/fetch.py
#   longshore run examples/batch/human-eval.yaml --set model=broken
#   longshore results last test
name: human-eval
parameters:
  model:
    description: the stand-in answers all tasks, all but every third, or each task in 0 to 3 of its samples
    options: [right, broken, sampled]
    default: right
  samples: {description: answers for each task, type: number, default: 1}
defaults:
  workdir: /work
steps:
  # Runs once. Install here what all rows need.
  - name: prepare
    image: python:3.15-slim
    sources:
      - {path: eval, target: /eval}
      - {path: data/model, target: /model}
    run: python3 --version

  # Runs for each task, on the files of `prepare`.
  - name: answer
    from: prepare
    for_each:
      file: data/tasks.jsonl
      key: task_id
      repeat: ${{ parameters.samples }}
      min_passed: 0%
    env:
      MODEL: ${{ parameters.model }}
    command: [python3, /eval/answer.py]
    outputs: [solution.py]

  # Continues each row on its own files. Only this step has the tests.
  - name: test
    from: answer
    sources:
      - {path: data/hidden, target: /hidden}
    command: [python3, /eval/check.py]
    timeout: 1m
