# On this machine, secrets come from the environment:
#
#   API_TOKEN=first-secret SIGNING_KEY=second-secret longshore run examples/secrets.yaml
#
# A fleet stores them: `longshore secret set API_TOKEN < token.txt`.
name: secrets
steps:
  - name: sign
    image: busybox:latest
    secrets:
      - API_TOKEN
      - {name: SIGNING_KEY, file: /run/secrets/key}
    run: |
      echo "the log hides the token: $API_TOKEN"
      echo "signature: $(printf %s "$API_TOKEN" | cat - /run/secrets/key | sha256sum)"

  # It has the files of `sign`, but not its secrets.
  - name: later
    from: sign
    run: test -z "$API_TOKEN" && test ! -e /run/secrets/key
