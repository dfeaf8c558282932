# This run fails on purpose. It still shows why, and cleans up.
name: after-failure
defaults:
  image: busybox:latest
  workdir: /src
steps:
  - name: configure
    run: |
      echo "checking for zlib.h... no" > config.log
      exit 1

  # Skipped.
  - name: build
    from: configure
    run: make

  # Goes on with the files of the step that failed.
  - name: show-log
    from: configure
    when: failed
    run: cat config.log

  # Waits for all steps without `when`. Runs also if the run is cancelled.
  - name: clean-up
    when: always
    env:
      OUTCOME: ${{ outcome("configure") }}
    run: echo "configure $OUTCOME; releasing the test machine"
