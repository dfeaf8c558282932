# The command gets a secret in both ways. Neither the log nor the next step does.
name: secret
steps:
  - name: use
    image: busybox:latest
    user: tester
    secrets: [WORD, {name: KEY, file: /run/secrets/key}]
    run: |
      echo "got $WORD and $(cat /run/secrets/key)"
      echo "hash=$(echo "$WORD $(cat /run/secrets/key)" | sha256sum)" >>"$LONGSHORE_OUTPUT"
  - name: next
    from: use
    run: test -z "$WORD" -a ! -e /run/secrets/key -a ! -L /run/secrets/key
