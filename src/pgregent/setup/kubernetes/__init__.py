"""Holds the programs that the Helm chart runs. `cli/kubernetes.py` calls them."""
