"""Sandboxes, through E2B's SDK and `longshore sandbox`."""
