"""Helpers that test_access.py shares with other tests."""

from pgregent.operations.doctor.facts import AccessFacts

PROTECTED = AccessFacts(
    rest_host="192.0.2.1",
    rest_authenticates=True,
    rest_has_allowlist=False,
    rest_has_tls=True,
    key_is_public=False,
    dcs_hosts=("192.0.2.1",),
    dcs_authenticates=True,
    unverified=(),
)
