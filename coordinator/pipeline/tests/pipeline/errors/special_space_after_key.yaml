name: ci

steps:
  - {name: a, image: i, run: "true"}
