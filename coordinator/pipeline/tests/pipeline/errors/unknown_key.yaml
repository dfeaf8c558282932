name: ci
steps:
  - name: build
    image: debian:bookworm
    comand: [make]
    wrkdir: /src
    colour: blue
