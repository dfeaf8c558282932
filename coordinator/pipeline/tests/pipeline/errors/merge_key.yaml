name: ci
steps:
  - &base
    name: a
    image: debian
    run: "true"
  - <<: base
    name: b
