name: ci
steps:
  - name: a
	image: debian
