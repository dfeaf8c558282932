"""Repositories, with a real Gitea and with GitHub's published description of its API."""
