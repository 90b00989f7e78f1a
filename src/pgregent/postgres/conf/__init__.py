"""Reads and writes PostgreSQL's configuration files.

`setting_lines` is the only parser and writer of postgresql.conf's syntax, and `hba` of the syntax
that pg_hba.conf, pg_ident.conf and pg_hosts.conf share. Both are pure, so decisions may use them.
`validation` asks the installed PostgreSQL whether it accepts parameters.
"""
