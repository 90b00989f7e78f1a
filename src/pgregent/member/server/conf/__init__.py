"""Writes and checks PostgreSQL's configuration files.

The entry points are `conf_files.py` for parameters, and `access_files.py` for pg_hba.conf.
"""
