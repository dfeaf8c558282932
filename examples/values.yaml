# A step appends values to $LONGSHORE_OUTPUT. A step that names one waits for it.
name: values
defaults:
  image: busybox:latest
steps:
  - name: describe
    run: |
      cat >> "$LONGSHORE_OUTPUT" <<'END'
      version=1.4.2
      channel=stable
      notes<<NOTES
      Starts faster.
      Reads "$HOME/.config" too.
      NOTES
      END

  # In `env` a value is only text. In `run` it would be shell code.
  - name: release
    when: steps.describe.channel == "stable"
    env:
      VERSION: ${{ steps.describe.version }}
      NOTES: ${{ steps.describe.notes }}
    run: printf 'Release %s\n%s\n' "$VERSION" "$NOTES"

  # Skipped. A false condition does not fail the run.
  - name: preview
    when: steps.describe.channel == "beta"
    run: echo "only for testers"
