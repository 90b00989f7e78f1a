"""Tests an agent that has no secret key. Without a password anyone can sign a request,
so the agent checks the client's address."""

import re
from typing import Any, cast

from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.adapters.peers.websocket import PATH
from pgregent.common.messages.signing import SIGNED
from pgregent.common.ports.keyring import Keyring
from pgregent.member.agent import authentication
from pgregent.member.config.load import check_config
from tests.member.config.load_helpers import MINIMAL


def test_signatures_prove_nothing_while_the_public_key_is_accepted() -> None:
    with_password, _ = check_config(MINIMAL)
    without, _ = check_config(re.sub(r", password: s3cret-\w+", "", MINIMAL))
    assert with_password is not None and without is not None
    key = Keyring(derive_keys(with_password.secrets), lambda: None)
    access = authentication.build_access(with_password, cast(Any, None), key, [])
    assert access.unprotected() == frozenset()
    for config in (without, with_password):
        key.renew(derive_keys(config.secrets))
        assert access.unprotected() == SIGNED | {PATH}


def test_without_a_replication_password_only_known_hosts_may_watch() -> None:
    config, _ = check_config(MINIMAL.replace(", password: s3cret-two", ""))
    assert config is not None
    key = Keyring(derive_keys(config.secrets), lambda: None)
    assert authentication.build_access(config, cast(Any, None), key, []).unprotected() == {PATH}


def test_a_key_of_its_own_takes_the_place_of_the_password() -> None:
    without = MINIMAL.replace(", password: s3cret-two", "")
    found = [check_config(text, {"PGREGENT_KEY": "own"})[0] for text in (MINIMAL, without)]
    assert [config and config.secret for config in found] == ["own", "own"]


def test_a_wrong_key_is_not_shown() -> None:
    config, [error] = check_config(MINIMAL + 'pgregent: {key: "s3cret\\0"}\n')
    assert (config, error.key) == (None, "pgregent.key")
    assert "s3cret" not in error.text
