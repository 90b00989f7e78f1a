"""Helpers that test_etcd_config.py shares with other tests."""

LOCAL = "local: {path: /srv/demo/dcs.sqlite}"
