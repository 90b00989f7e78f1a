"""Reads and writes the formats of postgresql.conf and pg_hba.conf."""
