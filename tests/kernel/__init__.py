"""Longshore on a stock kernel, with systemd and AppArmor."""
