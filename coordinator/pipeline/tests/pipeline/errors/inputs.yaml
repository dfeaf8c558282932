name: p
defaults: {image: debian}
steps:
  - name: lint
    run: lint
  - name: use
    inputs:
      - {from: lint, target: /lint}
      - {from: biuld, target: /app}
    run: use
