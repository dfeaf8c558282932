name: ci
steps:
  - name: a
    image: !env IMAGE
