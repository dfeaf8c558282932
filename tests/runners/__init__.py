"""Actions workflows, with the real runners of Gitea and GitHub."""
