name: p
defaults: {image: debian}
steps:
  - {name: a, run: x}
  - {name: word, when: allways, run: x}
  - {name: outcome, when: 'outcome("a") == "failure"', run: x}
  - {name: number, when: steps.a.count > 3, run: x}
  - {name: switch, when: steps.a.changed == true, run: x}
  - {name: test, when: steps.a.count is not odd, run: x}
  - {name: syntax, when: steps.a.x == "1" && true, run: x}
  - {name: text, when: run.name, run: x}
