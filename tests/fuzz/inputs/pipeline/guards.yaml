name: p
defaults: {image: i, resources: {disk: 1GiB}}
steps:
  - {name: a, run: x, sudo: true, network: {allow: [a.test, "*.b.test:443"]}}
  - {name: b, from: a, run: x, pool: other, network: internet}
