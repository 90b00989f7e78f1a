"""`--accept KIND` overrides only the kinds that an operation allows."""

import pytest
from click.testing import CliRunner

from pgregent.cli.main import main
from pgregent.core.errors import Bug
from pgregent.member.health.findings import finding
from pgregent.member.health.obstacles import Policy, note

POLICY = Policy(firm=("paused",), acceptable=("lag", "setting:NAME"))


def test_only_an_acceptable_kind_is_overridden() -> None:
    kinds = ["paused", "lag", "setting:a", "setting:b"]
    found = [*(POLICY.obstacle(kind, "") for kind in kinds), note(""), finding("no_agent", "a", "")]

    def blocking(*accepted: str) -> list[str]:
        return [one.kind for one in POLICY.blocking(found, accepted)]

    assert blocking() == blocking("setting:NAME", "setting") == kinds
    assert blocking("paused", "lag", "setting:a") == ["paused", "setting:b"]


def test_an_obstacle_that_would_block_nothing_is_a_bug() -> None:
    with pytest.raises(Bug):
        POLICY.obstacle("unnamed", "")


@pytest.mark.parametrize(
    ("command", "firm", "acceptable"),
    [
        ("adopt file", "server_unsuited", "roles"),
        ("install folder", "host_lacks", "certificate"),
        ("switch-cluster", "site_not_ready", "lag"),
        ("upgrade --to /bin", "member_not_ready", "collation_change"),
    ],
)
def test_a_command_refuses_other_kinds_and_names_its_own(
    command: str, firm: str, acceptable: str
) -> None:
    answers = set[str]()
    for kind in (firm, "unheard_of"):
        done = CliRunner().invoke(
            main, [*command.split(), "--accept", acceptable, "--accept", kind]
        )
        assert done.exit_code == 2 and kind in done.output and acceptable in done.output
        answers.add(done.output.replace(kind, ""))
    assert len(answers) == 2, "a firm kind is not called unknown"
