"""Carries out one member's steps of a major upgrade. The entry point is `upgrader.Upgrader`."""
