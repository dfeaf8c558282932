"""The dashboards and alerts, on what Prometheus scrapes from a fleet under load and faults."""
