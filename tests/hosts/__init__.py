"""Faults of a host: power cuts, full disks, busy registries, and answers that damage their containers."""
