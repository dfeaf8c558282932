"""The fleet of compose.yaml, with the real Compose."""
