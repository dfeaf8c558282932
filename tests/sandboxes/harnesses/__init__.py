"""The providers for Inspect and Harbor, and E2B's SDK for JavaScript."""
