name: for_each
defaults: {image: debian}
steps:
  - {name: number, run: x, for_each: 100}
  - {name: list, run: x, for_each: [a, b]}
  - {name: misplaced, run: x, for_each: t.csv, repeat: 3}
  - {name: often, run: x, for_each: {file: t.csv, repeat: 1001, parallel: 0}}
  - {name: share, run: x, for_each: {file: t.csv, min_passed: 0.9}}
  - {name: backwards, run: x, for_each: {range: [5, 1]}}
  - {name: three, run: x, for_each: {range: [1, 9, 2]}}
  - {name: many, run: x, for_each: {range: 5000001, repeat: 2}}
  - {name: device, run: x, services: [{name: s, image: i, resources: {gpus: 1}}]}
