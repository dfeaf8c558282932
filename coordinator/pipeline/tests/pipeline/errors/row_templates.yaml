name: row_templates
defaults: {image: debian}
steps:
  - {name: script, for_each: t.csv, run: "echo ${{ row.text }}"}
  - {name: none, command: [echo, "${{ row.text }}"]}
  - {name: condition, from: script, run: x, when: row.hard}
  - {name: output, from: script, run: x, outputs: ["${{ row.id }}.txt"]}
  - {name: built, for_each: t.csv, run: x, image: {build: "${{ row.dir }}"}}
  - {name: axis, for_each: t.csv, run: x, matrix: {n: "${{ row.list }}"}}
  - {name: dash, from: script, command: [echo, "${{ row.task-id }}"]}
  - {name: compared, from: script, command: [echo, "${{ row.n > 3 }}"]}
  - {name: shared, from: script, run: x, resources: {shm: "${{ row.shm }}"}}
  - {name: value, from: script, run: x, timeout: "${{ steps.none.t }}"}
  - {name: both, run: x, for_each: {file: t.csv, range: 3}}
  - {name: several, run: x, matrix: {n: [1, 2]}, outputs: [t]}
  - {name: which, run: x, for_each: {step: several, file: t}}
