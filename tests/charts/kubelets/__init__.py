"""The Helm chart on a cluster with real kubelets."""
