name: ci
steps: []
