"""Tests that the check of the manual finds each kind of mistake, and accepts a correct manual."""

from pathlib import Path

import pytest

from tests.tools.docs.check import MOST_WORDS_BEFORE_PRODUCTION, mistakes

READING = "## Before production\n\nSee [the page](docs/page.md#two-words).\n"
TABLE = "## Manual\n\n| to | read |\n|---|---|\n| learn it | [Page](docs/page.md) |\n"
README = f"# Demo\n\n{READING}\n{TABLE}"
PAGE = """\
# A page

## Two `words`

Back to [README](../README.md), or to [an address](https://127.0.0.1:1/x#y) that is not asked.

    $ pgregent list -w 5 | grep --count n1
    kill -9 $(.venv/bin/pgregent ps -q primary)
    pgregent haproxy config n1.yml n2.yml \\
        --port 5435
    pgregent edit-config --pg 'archive_command=pgregent wal-archive push --archive /a %p' --force
    systemctl restart pgregent --no-block
    etcdctl role grant-permission pgregent readwrite --prefix=true /service/
"""


def found(root: Path, page: str, readme: str = README) -> list[str]:
    (root / "docs").mkdir()
    (root / "README.md").write_text(readme)
    (root / "docs" / "page.md").write_text(page)
    return list(mistakes(root))


def test_a_right_manual_has_none(tmp_path: Path) -> None:
    assert found(tmp_path, PAGE) == []


@pytest.mark.parametrize(
    ("text", "line", "mistake"),
    [
        ("[x](gone.md)", 1, "the link gone.md: there is no such file"),
        ("| a |\n|---|\n| [x](gone.md) |", 3, "the link gone.md: there is no such file"),
        ('<p>\n<img src="gone.png">', 2, "the link gone.png: there is no such file"),
        ('a <a href="gone.md">x</a>', 1, "the link gone.md: there is no such file"),
        ("[x](#gone)", 1, "the link #gone: that page has no such heading"),
        ("a\n[x](../README.md#no)", 2, "the link ../README.md#no: that page has no such heading"),
        ("`pgregent lst`", 1, "`pgregent lst`: there is no such command"),
        ("`pgregent config chk`", 1, "`pgregent config chk`: there is no such command"),
        ("`pgregent pause --soon`", 1, "`pgregent pause` has no option --soon"),
        ("`a = 'pgregent adopt --now x'`", 1, "`pgregent adopt` has no option --now"),
        ("```\na\npgregent why \\\n  --not\n```", 3, "`pgregent why` has no option --not"),
    ],
)
def test_each_mistake_is_named_with_its_line(
    tmp_path: Path, text: str, line: int, mistake: str
) -> None:
    line += len(PAGE.splitlines()) + 1
    assert found(tmp_path, f"{PAGE}\n{text}\n") == [f"docs/page.md:{line}: {mistake}"]


def test_anchors_in_the_readme_of_a_benchmark_are_checked(tmp_path: Path) -> None:
    (tmp_path / "bench").mkdir()
    (tmp_path / "bench/README.md").write_text("# Method\n")
    (mistake,) = found(
        tmp_path, f"{PAGE}\n[a](../bench/README.md#method) [b](../bench/README.md#no)"
    )
    assert "README.md#no" in mistake


@pytest.mark.parametrize("name", ["docs/other.md", "OTHER.md"])
def test_a_link_does_not_put_a_page_into_the_navigation(tmp_path: Path, name: str) -> None:
    found(tmp_path, PAGE, readme=f"[other]({name})\n\n{README}")
    (tmp_path / name).write_text("# Other\n")
    (mistake,) = mistakes(tmp_path)
    assert mistake.startswith(f"{name}: ")


@pytest.mark.parametrize(("heading", "counts"), [("### Within", True), ("## Beside", False)])
def test_only_the_listed_sections_count_as_required_reading(
    tmp_path: Path, heading: str, counts: bool
) -> None:
    page = f"{PAGE}\n{heading}\n\n{'word ' * MOST_WORDS_BEFORE_PRODUCTION}\n"
    places = [mistake.partition(":")[0] for mistake in found(tmp_path, page)]
    assert places == ["README.md"] * counts


def test_the_readme_has_to_list_the_required_reading(tmp_path: Path) -> None:
    (mistake,) = found(tmp_path, PAGE, readme=TABLE)
    assert "#before-production" in mistake
