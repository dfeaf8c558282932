"""The code interpreter's template."""
