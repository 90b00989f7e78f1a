"""Helpers that test_suspects.py shares with other tests."""

from tests.member.server.storage.layout import LINK

MISSED = f'LOG:  could not open directory "{LINK}/PG_18_1": No such file or directory\n'
