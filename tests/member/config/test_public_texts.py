"""Tests the masking of the texts that readers without credentials get."""

from pgregent.core.effects import AdmitClients
from pgregent.core.events import Failed
from pgregent.core.reasons import Reason, code_of
from pgregent.core.types.observation import PgState, Postgres, Problem
from pgregent.member.config.public_texts import (
    PublicTexts,
    public_changes,
    secrets_of,
    with_masked_sentences,
)
from pgregent.member.config.redact import HIDDEN
from tests.member.agent.parts import dynamic, file


def knowing(*secrets: str) -> PublicTexts:
    texts = PublicTexts()
    texts.learn(secrets)
    return texts


def test_only_an_events_sentences_are_masked() -> None:
    problem = Problem(kind="node7", text="denied for node7")
    server = Postgres(state=PgState.PRIMARY, standby_names="ANY 1 (node7)", problems=(problem,))
    event = Failed(AdmitClients(), Reason("code", "node7 is wrong"), server)
    masked = with_masked_sentences(event, knowing("node7").mask)
    assert (masked.reason, code_of(masked.reason)) == (f"{HIDDEN} is wrong", "code")
    assert masked.postgres is not None and masked.postgres.standby_names == server.standby_names
    assert masked.postgres.problems == (Problem(kind="node7", text=f"denied for {HIDDEN}"),)
    assert with_masked_sentences(event, knowing().mask) is event


def test_the_secrets_of_an_earlier_configuration_stay_masked() -> None:
    texts = knowing("first7")
    assert texts.mask("first7 second7") == f"{HIDDEN} second7"
    texts.learn(["second7"])
    assert texts.mask("first7 second7") == f"{HIDDEN} {HIDDEN}"


def test_a_password_that_is_an_ordinary_word_is_not_given_away() -> None:
    passwords = {"superuser": "postgres", "replication": "qzxkvbnm"}
    roles = {role: {"username": role, "password": one} for role, one in passwords.items()}
    mask = knowing(*secrets_of(file(postgresql={"authentication": roles}), dynamic())).mask
    assert mask("the script said qzxkvbnm") == f"the script said {HIDDEN}"
    assert mask("user postgres has password=postgres") == f"user postgres has password={HIDDEN}"


def test_only_harmless_values_of_a_pending_restart_are_shown() -> None:
    changes = {"shared_buffers": ("128MB", "1GB"), "vault.key": ("", "7")}
    assert public_changes(changes) == {**changes, "vault.key": ("", HIDDEN)}
