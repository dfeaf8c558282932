# The command gets TERM, and the clean-up step its value.
name: cancel
defaults: {image: "busybox:latest"}
steps:
  - name: wait
    user: tester
    run: |
      trap 'echo signal=TERM >>"$LONGSHORE_OUTPUT"; exit' TERM
      tail -f /dev/null &
      echo waiting
      wait
  - name: cleanup
    when: always
    run: echo "after ${{ steps.wait.signal }}"
