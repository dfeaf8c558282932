"""The pipelines of `longshore init`, with the real tools of each language."""
