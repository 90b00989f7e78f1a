"""Decides when a member takes each step of a major upgrade. The entry point is `plan.py`.

The package `pgregent.operations.upgrade` carries out those steps.
"""
