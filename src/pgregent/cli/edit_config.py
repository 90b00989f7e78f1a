"""`pgregent show-config` and `edit-config`: the dynamic configuration of all members."""

import json
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, cast

import click
lazy import yaml

from pgregent.cli.help_text import Command
from pgregent.cli.options import confirm, force_option
from pgregent.cli.target import cluster_argument, target_options
from pgregent.cli.terminal import echo_data
from pgregent.core.errors import Refused
from pgregent.operations.client.added_hba import require_hba_addable
from pgregent.operations.client.dynamic_config import (
    STORE_S,
    as_patch,
    difference,
    find_unapplied,
    read_stored,
    store_config,
    stored_warnings,
    unapplied_warnings,
)
from pgregent.operations.client.output import as_yaml
from pgregent.operations.client.target import Target
lazy from pgregent.member.agent.dynamic_config import merge_patch
lazy from pgregent.member.config.yaml_document import parse_value, parse_yaml
lazy from pgregent.postgres.conf import hba


@click.command(
    "show-config",
    cls=Command,
    examples={"Print the settings that all members share.": "pgregent show-config"},
)
@target_options
@cluster_argument
def show_config(target: Target) -> None:
    """Print the dynamic configuration as YAML."""
    echo_data(as_yaml(read_stored(target).config), nl=False)


@click.command(
    "edit-config",
    cls=Command,
    examples={
        "Change a PostgreSQL parameter.": "pgregent edit-config --pg work_mem=8MB",
        "Tolerate a silent primary for nine seconds.": (
            "pgregent edit-config --set failover_timeout=9"
        ),
        "Admit an application's host.": (
            "pgregent edit-config --add-hba 'hostssl app app 192.0.2.21/32 scram-sha-256'"
        ),
    },
)
@target_options
@cluster_argument
@click.option(
    "-s",
    "--set",
    "settings",
    multiple=True,
    metavar="KEY=VALUE",
    help="Set a key, such as failover_timeout=9. Repeatable.",
)
@click.option(
    "-p",
    "--pg",
    "parameters",
    multiple=True,
    metavar="NAME=VALUE",
    help="Set a PostgreSQL parameter, such as work_mem=8MB. Repeatable.",
)
@click.option(
    "--add-hba",
    multiple=True,
    metavar="LINE",
    help="Put this line at the top of postgresql.pg_hba. Refused if you edit a member's "
    "pg_hba.conf by hand. Repeatable.",
)
@click.option(
    "--remove-hba",
    multiple=True,
    metavar="LINE",
    help="Remove this line from postgresql.pg_hba. Repeatable.",
)
@click.option(
    "--apply",
    "apply_file",
    metavar="FILE|-",
    help="Merge this YAML file into the configuration; - is standard input.",
)
@click.option(
    "--replace",
    "replace_file",
    metavar="FILE|-",
    help="Replace the configuration with this YAML file; - is standard input.",
)
@click.option("-q", "--quiet", is_flag=True, help="Do not show the changes.")
@force_option
def edit_config(
    target: Target,
    *,
    settings: tuple[str, ...],
    parameters: tuple[str, ...],
    add_hba: tuple[str, ...],
    remove_hba: tuple[str, ...],
    apply_file: str | None,
    replace_file: str | None,
    quiet: bool,
    force: bool,
) -> None:
    """Change the dynamic configuration of all members.

    Without options, the command opens $EDITOR. Options are applied in this order: --replace,
    --apply, --set, --pg. The value `null` removes a key. An agent validates the result before
    storing it. If someone else has changed the configuration in the meantime, nothing is stored.
    Parameters that need a restart take effect after `pgregent restart --pending`.

    The command then checks each member, and warns of whatever overrides or delays the change. The
    exit code is still 0, but 1 if --add-hba or --remove-hba may not be in effect on every member.
    """
    stored = read_stored(target)
    pairs = (*settings, *(f"postgresql.parameters.{pair.lstrip()}" for pair in parameters))
    after = stored.config if replace_file is None else merge_patch({}, read_mapping(replace_file))
    if apply_file is not None:
        after = merge_patch(after, read_mapping(apply_file))
    after = with_settings(after, pairs)
    if add_hba or remove_hba:
        edited = _with_hba(after, add_hba, remove_hba)
        require_hba_addable(target, after)
        after = edited
    elif not pairs and apply_file is None and replace_file is None:
        after = merge_patch({}, _open_editor(after))
    if after == stored.config:
        click.echo("Not changed")
    else:
        if not quiet:
            echo_data(difference(stored.config, after), nl=False)
        if not force and "-" in (apply_file, replace_file):
            raise Refused(
                "nothing was changed: cannot prompt when the file is on stdin; add --force"
            )
        confirm("Apply these changes?", force)
        store_config(target, stored, after, STORE_S)
        click.echo("Configuration changed")
    for warning in stored_warnings(stored.config, after):
        click.echo(warning, err=True)
    found = find_unapplied(target, stored.answering, dynamic=True)
    for warning in unapplied_warnings(found, as_patch(stored.config, after)):
        click.echo(warning, err=True)
    if (add_hba or remove_hba) and any(one.setting in ("", "pg_hba") for one in found):
        raise SystemExit(1)


def _with_hba(config: dict[str, Any], add: Sequence[str], remove: Sequence[str]) -> dict[str, Any]:
    """Add and remove pg_hba lines. New ones come first, so that they match. Raises Refused."""
    try:
        section: dict[str, Any] = config.get("postgresql") or {}
        lines: list[str] = section.get("pg_hba") or []
        present = [*map(_meaning, lines)]
    except AttributeError, TypeError:
        raise Refused("postgresql.pg_hba: expected a list of lines") from None
    if not all(map(str.strip, add)):
        raise Refused("--add-hba: found an empty line, expected a line of pg_hba.conf")
    if any(hba.is_continued(line.strip()) for line in add):
        raise Refused(
            "--add-hba: the line ends in a backslash, so PostgreSQL would join it with the next "
            "one: put its last value in double quotes"
        )
    for line in remove:
        if _meaning(line) not in present:
            raise Refused(
                "--remove-hba: the dynamic configuration has no such line; see `pgregent "
                "show-config`, and the members' files"
            )
    named = [*map(_meaning, (*add, *remove))]
    kept = [line for line in lines if _meaning(line) not in named]
    return _with_value(config, ("postgresql", "pg_hba"), [*map(str.strip, add), *kept] or None)


def _meaning(line: str) -> hba.Record | str:
    """Return what is equal for two spellings of a line: its record, or else its comment."""
    return hba.parse_record(line) or line.strip()


def _open_editor(config: Mapping[str, Any]) -> dict[str, Any]:
    try:
        text = click.edit(as_yaml(config), extension=".yaml", require_save=False)
    except click.ClickException as error:
        raise Refused(f"$VISUAL, $EDITOR: {error.message}; nothing was changed") from None
    return parse_mapping(text or "", "the edited text")


def with_settings(config: Mapping[str, Any], pairs: Iterable[str]) -> dict[str, Any]:
    """Return `config` with each KEY=VALUE applied. KEY is a dotted path, VALUE is YAML, and null
    removes the key. Raises Refused."""
    changed = dict(config)
    for pair in pairs:
        key, equals, text = pair.partition("=")
        keys = key.strip().split(".")
        if keys[:2] == ["postgresql", "parameters"] and len(keys) > 3:
            # The parameter names of extensions contain dots.
            keys[2:] = [".".join(keys[2:])]
        if not equals or not all(keys):
            raise Refused(f"{pair!r}: expected KEY=VALUE, as in failover_timeout=9")
        changed = _with_value(changed, keys, _parse_value(key, text))
    return changed


def _with_value(section: Mapping[str, Any], keys: Sequence[str], value: object) -> dict[str, Any]:
    """Return a copy of `section` with `value` at the path `keys`. None removes the key, and any
    section that becomes empty."""
    key, *deeper = keys
    if deeper:
        inner = section.get(key)
        existing = cast(dict[str, Any], inner) if isinstance(inner, dict) else {}
        value = _with_value(existing, deeper, value) or None
    if value is None:
        return {k: v for k, v in section.items() if k != key}
    return {**section, key: value}


def _parse_value(key: str, text: str) -> object:
    try:
        value: object = parse_value(text)
    except yaml.YAMLError, ValueError, RecursionError:
        raise Refused(f"{key}: found {text!r}, expected a YAML value") from None
    return _as_json_value(value, key)


def read_mapping(file: str) -> dict[str, Any]:
    """Read a YAML mapping from `file`, or from standard input for "-". Raises Refused."""
    try:
        text = sys.stdin.read() if file == "-" else Path(file).read_text()
    except (OSError, UnicodeError) as error:
        why = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
        raise Refused(f"could not read YAML file {file}: {why}") from None
    return parse_mapping(text, "standard input" if file == "-" else file)


def parse_mapping(text: str, where: str) -> dict[str, Any]:
    """Parse the YAML mapping in `text`. Raises Refused, naming `where` as the source."""
    document = parse_yaml(text)
    if mistakes := (*document.errors, *document.duplicates):
        raise Refused("\n".join(mistake.format(where) for mistake in mistakes))
    return cast(dict[str, Any], _as_json_value(document.value, where))


def _as_json_value(value: object, where: str) -> object:
    """Return the value after a round trip through JSON, with string keys. Raises Refused."""
    try:
        return cast(object, json.loads(json.dumps(value, allow_nan=False)))
    except TypeError, ValueError, RecursionError:
        raise Refused(
            f"{where}: found a date or another value that JSON cannot store; put it in quotes"
        ) from None
