name: ci
steps: [{name: a, image: debian, run: make}]
---
name: cd
