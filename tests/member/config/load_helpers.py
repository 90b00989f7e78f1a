"""Helpers that test_load.py shares with other tests."""

MINIMAL = """\
scope: demo
name: n1
restapi: {listen: "127.0.0.1:8008"}
local: {path: /srv/demo/dcs.sqlite}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: /srv/demo/data
  authentication:
    superuser: {username: postgres, password: s3cret-one}
    replication: {username: replicator, password: s3cret-two}
"""
