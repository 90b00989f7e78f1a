"""Carries out what an operator requests, such as a switchover or a restart.

Each operation has a module, which `core/step.py` calls.
"""
