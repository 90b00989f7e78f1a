"""Parses arguments, and prints results. `main.py` loads one module for each command."""
