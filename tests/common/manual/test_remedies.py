"""Every remedy begins with a step in words, and every reference leads to a served section."""

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from pgregent.common.manual.references import REFERENCE
from pgregent.member.api.alert_texts import PUBLIC_KINDS, alert_texts
from pgregent.member.health.finding_kinds import KINDS
from pgregent.member.health.findings import finding
from tests.common.manual.served import has_section
from tests.monitoring.alerts_helpers import ROOT, alert_rules
from tests.tools.docs.finding_tables import reference_in

SOURCE = ROOT / "src/pgregent"
_SERVED = re.compile(r"/manual/(?P<page>[a-z-]+)(?:#(?P<anchor>[\w-]+))?")


def begins_with_a_step(remedy: str) -> bool:
    first = remedy.partition(";")[0]
    return len(first.split()) > 1 and not re.match("(?i)see ", first) and ".md" not in first


def leads_to_a_section(text: str) -> bool:
    found = list(REFERENCE.finditer(text))
    return bool(found) and all(has_section(one["page"], one["anchor"]) for one in found)


@cache
def messages() -> list[tuple[Path, str]]:
    """Return the source's strings, without the docstrings that no command shows."""
    found: list[tuple[Path, str]] = []
    for file in SOURCE.rglob("*.py"):
        nodes = list(ast.walk(ast.parse(file.read_text())))
        is_command = file.is_relative_to(SOURCE / "cli")
        hidden = {n.value for n in nodes if isinstance(n, ast.Expr) and not is_command}
        values = (n.value for n in nodes if isinstance(n, ast.Constant) and n not in hidden)
        found += ((file, value) for value in values if isinstance(value, str))
    return found


def shipped_files() -> Iterator[tuple[Path, str]]:
    """Yield the files that users get as they are."""
    for folder in (SOURCE / "setup/hosts/system", ROOT / "deploy/helm", ROOT / "deploy/monitoring"):
        yield from ((file, file.read_text()) for file in folder.rglob("*") if file.is_file())


def test_each_kind_of_finding_has_a_first_step_and_a_section() -> None:
    assert not [name for name, kind in KINDS.items() if not begins_with_a_step(kind.remedy)]
    assert not [name for name, kind in KINDS.items() if not leads_to_a_section(kind.remedy)]


def test_no_remedy_sends_the_reader_back_to_the_command_that_prints_it() -> None:
    """Where `doctor` prints a remedy of its own for each finding, the kind's may refer to that."""
    circular = re.compile(r"`pgregent (why`|doctor`(?! prints))")
    assert not [name for name, kind in KINDS.items() if circular.search(kind.remedy)]


def test_an_alert_names_the_command_that_shows_the_finding() -> None:
    for texts in alert_texts(PUBLIC_KINDS, "http://db1/manual"):
        if "the finding names" in texts["remedy"]:
            assert re.search("`pgregent (why|doctor)`", texts["remedy"]), texts["kind"]


def test_the_remedy_of_one_finding_keeps_the_section_of_its_kind() -> None:
    for kind in KINDS:
        remedy = finding(kind, None, "a fault", remedy="do this").remedy
        assert remedy.startswith("do this") and leads_to_a_section(remedy), kind


def test_each_alert_has_a_first_step_and_a_section() -> None:
    for name, rule in alert_rules().items():
        notes = rule["annotations"]
        assert begins_with_a_step(notes["remedy"]), name
        assert leads_to_a_section(reference_in(notes["runbook"])), name
    for texts in alert_texts(PUBLIC_KINDS, "http://db1/manual"):
        assert begins_with_a_step(texts["remedy"]), texts["kind"]
        section = _SERVED.fullmatch(texts["runbook"].removeprefix("http://db1"))
        assert section and has_section(section["page"], section["anchor"]), texts["kind"]


def test_each_reference_in_the_source_leads_to_a_section() -> None:
    found = [
        (file, one["page"], one["anchor"])
        for file, text in (*messages(), *shipped_files())
        for one in (*REFERENCE.finditer(text), *_SERVED.finditer(text))
    ]
    assert len(found) > len(KINDS)
    assert not [(file, *section) for file, *section in found if not has_section(*section)]


def test_no_message_consists_of_a_reference() -> None:
    only_see = re.compile(f"see {REFERENCE.pattern}")
    folders = (SOURCE / "operations/doctor", SOURCE / "member/health")
    doctors = (text for file, text in messages() if any(map(file.is_relative_to, folders)))
    assert not [text for text in doctors if only_see.match(text)]


def test_files_that_users_get_name_no_path_of_the_repository() -> None:
    """No program stands between such a file and its reader. Those of `init` have comments."""
    lines = [(file, line) for file, text in messages() for line in text.splitlines()]
    comments = [(file, line) for file, line in lines if line.lstrip().startswith("# ")]
    assert not [file for file, text in (*shipped_files(), *comments) if REFERENCE.search(text)]
