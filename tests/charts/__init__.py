"""The Helm chart: its objects, and its pods under runc."""
