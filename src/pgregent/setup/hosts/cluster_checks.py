"""Compares cluster.yml with the files that `init` generates from it."""

import re
from collections.abc import Iterator
from pathlib import Path

from pgregent.member.config import strict_mode
from pgregent.member.config.files import read_document
from pgregent.member.config.load import check_config, read, refusal
from pgregent.member.config.warnings import INVALID_HBA, hba_warnings, number_warnings
from pgregent.member.config.yaml_document import Document, dotted, parse_yaml
from pgregent.postgres.conf import wal_sizes
from pgregent.setup.hosts import cluster_file, pgbackrest
from pgregent.setup.hosts.cluster_file import Cluster
from pgregent.setup.hosts.merge import BASES, read_text
from pgregent.setup.hosts.services import PGBACKREST
from pgregent.setup.hosts.templates import host_files

_PASSPHRASE = re.compile(r"repo\d+-cipher-pass")
_SECRET = re.compile(r".*-(pass|passphrase|key|secret|token)")


def check_input(directory: Path, cluster: Cluster) -> list[str]:
    """Return the warnings about cluster.yml, before anything is written. Raises Refused."""
    file = directory / cluster_file.NAME
    document = read_document(file)
    text = host_files(cluster, next(iter(cluster.members)), {})["agent.yml"]
    _check_agent(document, text)
    _check_segment_size(document, cluster, text, directory)
    _check_pgbackrest(document, cluster, directory)
    if document.errors:
        raise refusal(str(file), document.errors)
    document.warnings += (
        w for w in number_warnings(document) if not w.key.startswith("pgbackrest")
    )
    return [one.format(str(file)) for one in sorted(document.warnings, key=lambda w: w.line)]


def _check_agent(document: Document, text: str) -> None:
    places = {dotted(keys[1:]): keys for keys in document.lines if keys[0] == "agent"}
    for found in check_config(text)[1]:
        # In agent.yml, the generated lines of pg_hba shift the operator's.
        if ".pg_hba." not in found.key:
            document.warn(places.get(found.key, ("agent", found.key)), found.text)
    for keys in places.values():
        if keys[-1] == "pg_hba" and isinstance(document.at(keys), list):
            for found in hba_warnings(document, keys[:-1]):
                (document.errors if found.code == INVALID_HBA else document.warnings).append(found)


def _segment_megabytes(agent: str) -> int | None:
    config, _ = check_config(agent)
    return None if config is None else wal_sizes.initdb_size(config.bootstrap.initdb) >> 20


def _check_segment_size(document: Document, cluster: Cluster, agent: str, directory: Path) -> None:
    """Check `wal_segment_size`. A change only warns: the folders may not be installed yet."""
    keys = ("wal_segment_size",)
    size = _segment_megabytes(agent)
    if document.has(keys) and size != cluster.wal_segment_size:
        entry = f"`wal-segsize: {cluster.wal_segment_size}`"
        text = f"agent.bootstrap.initdb overrides this key: put {entry} into that list"
        document.error(keys, text, "invalid_value")
    bases = (read_text(directory / BASES / name / "agent.yml") for name in cluster.members)
    before = next(map(_segment_megabytes, filter(None, bases)), None)
    if before not in (None, size):
        document.warn(
            keys,
            f"changed from {before} to {size} MB, but a cluster keeps the size that it was created "
            "with: if you have already installed the folders, change it back",
        )


def _check_pgbackrest(document: Document, cluster: Cluster, directory: Path) -> None:
    """Check that pgBackRest's options keep their meaning. Earlier releases wrote the passphrase
    0123456 as 42798, and backups depend on that."""
    bases = (directory / BASES / name / PGBACKREST for name in cluster.members)
    base = next((path for path in bases if path.exists()), None)
    before = pgbackrest.parse_options((base and read_text(base)) or "")
    for key, value in cluster.pgbackrest.items():
        keys = ("pgbackrest", key)
        line = pgbackrest.option_lines(key, value)
        old = f"{key}={before[key]}\n" if key in before else ""
        keep = f"copy the value that is in use from {base}, and put it in quotes"
        if keys in document.reinterpreted and (type(value) is not bool or _SECRET.fullmatch(key)):
            why = "YAML does not read this value as it is written"
            if old == line:
                document.warn(keys, f"{why}: {keep}")
            else:
                document.error(keys, f"{why}: put it in quotes", "invalid_value")
        elif _PASSPHRASE.fullmatch(key) and old not in ("", line):
            why = "existing backups cannot be read with another passphrase"
            if old == pgbackrest.option_lines(key, parse_yaml(f"v: {value}").at(("v",))):
                text = f"YAML read this as another value while it had no quotes, and {why}: {keep}"
                document.error(keys, text, "invalid_value")
            else:
                text = f"changed, but {why}: save {pgbackrest.PATH} of a host before you install"
                document.warn(keys, text)


def check_folders(directory: Path, cluster: Cluster) -> Iterator[str]:
    """Yield a warning for each edit that breaks a member's file, or overrides cluster.yml."""
    shared = [keys[1:] for keys in parse_yaml(cluster.text()).lines if keys[0] == "agent"]
    for name in cluster.members:
        file = directory / name / "agent.yml"
        if errors := read(file, {}).document.errors:
            yield from (error.format(str(file)) for error in errors)
            continue
        own = read_document(file)
        generated = read_document(directory / BASES / name / file.name)
        for keys in shared:
            if not isinstance(generated.at(keys), dict) and own.at(keys) != generated.at(keys):
                yield own.finding(keys, "your edit here overrides cluster.yml").format(str(file))
    yield from _check_strict_mode(directory, cluster)


def _check_strict_mode(directory: Path, cluster: Cluster) -> Iterator[str]:
    """Warn if removed hosts or tags leave too few members for the strict mode of a new cluster."""
    files = (directory / name / "agent.yml" for name in cluster.members)
    configs = [config for file in files if (config := check_config(read_text(file) or "")[0])]
    if len(configs) < len(cluster.members):
        return
    able = [config for config in configs if not (config.tags.nosync or config.tags.nostream)]
    is_strict = strict_mode.depends_on_members(configs[0].bootstrap.dcs.model_dump())
    if is_strict and len(able) < strict_mode.MEMBERS_MIN:
        yield (
            f"only {len(able)} members can be synchronous, so commits wait whenever one of them is "
            "down; to let the primary commit alone instead, set synchronous_mode_strict to false "
            f"in {directory / cluster_file.NAME}, and run `pgregent init` again"
        )
