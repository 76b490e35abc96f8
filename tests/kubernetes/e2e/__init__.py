"""Installs the chart on a real Kubernetes, and does to it what happens to clusters. See tests/README.md."""
