"""Provides the programs `patroni` and `patronictl`, in the modules with those names."""
