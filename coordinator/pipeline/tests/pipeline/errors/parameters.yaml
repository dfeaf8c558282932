name: p
defaults: {image: debian}
parameters:
  version: {description: what is released}
  jobs: {type: number, default: many}
  channel: {default: nightly, options: [beta, stable]}
  dry.run: {default: true}
steps:
  - {name: a, run: x}
