"""The web UI in Chromium, `longshore up`, and the API."""
