"""The suites in Python, and their harness. README.md is the guide."""
