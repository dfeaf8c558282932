name: ci
env: {MODE: debug}
