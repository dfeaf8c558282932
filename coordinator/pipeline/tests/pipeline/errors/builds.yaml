name: p
defaults: {image: debian}
steps:
  - {name: a, image: {build: ., file: /x/Dockerfile}, run: x}
  - {name: b, image: {build: ., name: tools}, run: x}
  - {name: c, image: {build: docker, name: tools}, run: x}
  - {name: d, image: {build: ., dockerfile: Other}, run: x}
