name: row_members
defaults: {image: debian}
steps:
  - {name: late, run: x}
  - {name: solve, for_each: t.csv, matrix: {m: [a, b]}, run: x, outputs: [o]}
  - {name: again, from: solve, for_each: u.csv, run: x}
  - {name: waits, from: solve, needs: [late], run: x}
  - {name: crossed, from: "solve[m=a]", needs: ["solve[m=b]"], run: x}
  - {name: computed, from: solve, matrix: {n: "${{ steps.late.list }}"}, run: x}
  - {name: files, inputs: [{from: solve, target: /o}], run: x}
  - {name: values, env: {A: "${{ steps['solve[m=a]'].score }}"}, run: x}
  - {name: nested, for_each: {step: "solve[m=a]", file: o}, run: x}
  - {name: empty, for_each: {step: late, file: o}, run: x}
  - {name: range, for_each: {range: 3}, command: [echo, "${{ row.id }}"]}
