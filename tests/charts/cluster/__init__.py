"""The Helm chart against Kubernetes' API server and controllers, without a node."""
