"""High availability for PostgreSQL."""

__version__ = "0.4.0"
