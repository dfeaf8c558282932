# The missing name, image and script follow from the misspelt keys and are not told.
name: ci
steps:
  - name: a
    form: b
    rnu: make
