# A directory stays on the host, so a second run there downloads nothing.
name: caches
steps:
  - name: install
    image: busybox:latest
    sources:
      - {path: app, target: /app}
    caches:
      # Another list of packages gets another directory.
      - path: /var/cache/packages
        key: packages-${{ hash("app/packages.lock") }}
    run: |
      cd /var/cache/packages
      for package in $(cat /app/packages.lock); do
        if [ -e "$package" ]; then echo "$package: cached"; else echo "$package: downloading" | tee "$package"; fi
      done

  # It has the files of `install`, but a cache is not among them.
  - name: later
    from: install
    run: test -e /app/packages.lock && test ! -e /var/cache/packages/left-pad
