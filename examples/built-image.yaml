# The worker builds a step's image from a Dockerfile, and again only if the directory changes.
name: built-image
steps:
  - name: script
    image:
      build: app
      args: {GREETING: ahoy}
      name: greeter
    resources:
      shm: 128MiB
      tmpfs: {/scratch: 16MiB}
      ulimits: {nofile: 4096}
    run: |
      greet script
      df -m /dev/shm /scratch
      echo "open files: $(ulimit -n)"

  # The same image by its name, with its own entrypoint.
  - name: entrypoint
    image: greeter
    entrypoint: true
    command: [world]
