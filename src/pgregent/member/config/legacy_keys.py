"""Rewrites older locations and short forms of Patroni's keys into what the schema expects."""

import os
import re
from collections.abc import Iterable
from typing import Any, cast

from pgregent.common.utilities.booleans import as_shown
from pgregent.member.config.dynamic import DcsPostgresql
from pgregent.member.config.environment import ETCD
from pgregent.member.config.parameters import is_weak_commit
from pgregent.member.config.schema import Postgresql
from pgregent.member.config.sections import bootstrap_method, replica_methods
from pgregent.member.config.sections.base import key_names
from pgregent.member.config.yaml_document import Document, Finding, Keys, dotted

_POSTGRESQL: Keys = ("postgresql",)
_SHARED: Keys = ("bootstrap", "dcs", "postgresql")
_AUTHENTICATION: Keys = ("postgresql", "authentication")
_PORT = 5432
_HOST = re.compile(r"(?!\d+$)[^:]+|.*\]")
"""A host, or a list of them, without a port."""
_WILDCARD = re.compile(r"(\*|0\.0\.0\.0|::|\[::\])(:\d+)?")
_NEVER_SHARED = {
    "connect_address",
    "proxy_address",
    "listen",
    "config_dir",
    "data_dir",
    "pgpass",
    "authentication",
}
"""Patroni, too, ignores these keys of `postgresql` in the dynamic configuration."""
_ETCD = (
    "read as `etcd3`: pgregent uses etcd's v3 API (etcd 3.4 or newer) and cannot see keys written "
    "through v2; before you adopt such a cluster, switch Patroni to `etcd3`"
)

_COMMIT = (
    "synchronous_commit stays on, because acknowledged commits could be lost "
    "otherwise; set it per session, or per role with ALTER ROLE"
)
_WAITS_FOR_NO_STANDBY = {
    "synchronous_commit": {"off", "local"},
    "synchronous_standby_names": {""},
}
_CHOOSES_ASYNCHRONOUS = (
    "read as `synchronous_mode: off`, and not passed to PostgreSQL: a new cluster replicates "
    "asynchronously, and a failover can lose commits; remove it, or set "
    "bootstrap.dcs.synchronous_mode"
)


def rename_etcd(document: Document) -> None:
    """Rename the `etcd` section to `etcd3`. Call this before the environment is applied, because
    its variables set the keys of `etcd3`."""
    old = ("etcd",)
    new = ("etcd3",)
    if not isinstance(document.value, dict) or document.at(old) is None:
        return
    if document.at(new) is None:
        document.warn(old, _ETCD)
        document.move(old, new)
    else:
        text = "etcd3 is also configured, expected one DCS: remove one of the two"
        document.error(old, text, "conflicting_keys")
        document.pop(old)


def rewrite_legacy_keys(document: Document) -> None:
    """Rewrite all other legacy keys. Call this after the environment is applied."""
    used = sorted(name for name in document.variables.values() if name.startswith(ETCD))
    if used and not any(remark.key == "etcd" for remark in document.warnings):
        document.warnings.append(Finding(line=0, key="", text=_ETCD, variable=used[0]))
    _apply_etcd_port(document)
    _drop_redundant_hosts(document, "etcd3", ("url", "hosts", "host"))
    _drop_redundant_hosts(document, "consul", ("url", "host"))
    _resolve_paths(document)
    _move_credentials(document)
    _move_per_member_keys(document)
    _complete_addresses(document)
    _note_asynchronous_choice(document)
    normalise_parameters(document)
    replica_methods.inline_sections(document)
    bootstrap_method.inline_section(document)


def _apply_etcd_port(document: Document) -> None:
    """Apply Patroni's `etcd3.port` to the hosts that are given without a port."""
    port = document.pop(("etcd3", "port"))
    for key in (("etcd3", "hosts"), ("etcd3", "host")):
        given = document.at(key)
        if port is None or not isinstance(given, str | list):
            continue
        hosts = given.split(",") if isinstance(given, str) else cast(list[Any], given)
        with_port = [host if ":" in str(host) else f"{str(host).strip()}:{port}" for host in hosts]
        document.put(
            key, with_port if key[-1] == "hosts" else ",".join(map(str, with_port)), like=key
        )


def _resolve_paths(document: Document) -> None:
    """Resolve relative paths against the agent's working directory."""
    for name in ("data_dir", "config_dir", "bin_dir", "pgpass"):
        key = ("postgresql", name)
        given = document.at(key)
        if isinstance(given, str) and given.strip() and not os.path.isabs(given):
            absolute = os.path.abspath(given)
            text = f"using {absolute}, relative to the agent's working directory"
            document.warn(key, f"found {given}: {text}")
            document.put(key, absolute, like=key)


def _drop_redundant_hosts(document: Document, section: str, keys: tuple[str, ...]) -> None:
    given = [key for key in keys if document.at((section, key))]
    for key in given[1:]:
        text = f"{section}.{given[0]} is also set and takes precedence, as in Patroni"
        document.ignore((section, key), text)


def _move_credentials(document: Document) -> None:
    """Move credentials from Patroni's older locations, and default the superuser's name."""
    for section in ("restapi", "ctl"):
        login = document.at((section, "auth"))
        if isinstance(login, str) and not document.has((section, "authentication")):
            name, _, password = login.partition(":")
            pair = {"username": name, "password": password}
            document.put((section, "authentication"), pair, like=(section, "auth"))
            document.pop((section, "auth"))
    if not document.has(("name",)) and document.at(("postgresql", "name")):
        document.move(("postgresql", "name"), ("name",))
    if not document.has(_AUTHENTICATION):
        for role in ("replication", "superuser"):
            _move_section(document, ("postgresql", role), (*_AUTHENTICATION, role))
    if not document.has((*_AUTHENTICATION, "superuser")):
        _move_section(document, ("postgresql", "pg_rewind"), (*_AUTHENTICATION, "superuser"))
    name = (*_AUTHENTICATION, "superuser", "username")
    if isinstance(document.at(_POSTGRESQL), dict) and not document.at(name):
        document.put(name, "postgres", like=(*_AUTHENTICATION, "superuser"))
        document.warn(name, "not set: using postgres")


def _move_section(document: Document, old: Keys, new: Keys) -> None:
    if isinstance(document.at(old), dict):
        document.move(old, new)


def _move_per_member_keys(document: Document) -> None:
    """Move per-member keys from the dynamic configuration to the member's `postgresql` section.
    Patroni merges the two sections; pgregent does not."""
    own = key_names(Postgresql).keys() - key_names(DcsPostgresql).keys() - _NEVER_SHARED
    for key in sorted(own):
        old = (*_SHARED, key)
        new = (*_POSTGRESQL, key)
        if document.at(old) is not None and not document.has(new):
            text = f"read as {dotted(new)}: in pgregent, each member sets this in its own file"
            document.warn(old, text)
            document.move(old, new)


def _complete_addresses(document: Document) -> None:
    for name in ("listen", "connect_address", "proxy_address"):
        key = ("postgresql", name)
        text = document.at(key)
        if isinstance(text, str) and _HOST.fullmatch(text.strip()):
            document.put(key, f"{text.strip()}:{_PORT}", like=key)
    listen = document.at(("restapi", "listen"))
    if isinstance(listen, str) and listen.startswith(":"):
        document.put(("restapi", "listen"), f"*{listen}", like=("restapi", "listen"))
    for section, other in (("postgresql", "restapi"), ("restapi", "postgresql")):
        _derive_connect_address(document, section, other)


def _derive_connect_address(document: Document, section: str, other: str) -> None:
    """If a section has no usable connect address, take the host from the other section: both
    describe the same machine."""
    address = (section, "connect_address")
    listen = document.at((section, "listen"))
    given = document.at(address)
    port = str(listen).rpartition(":")[2]
    if not _is_wildcard(given or listen) or not port.isdigit():
        return
    for key in ("connect_address", "listen"):
        other_address = document.at((other, key))
        if (
            isinstance(other_address, str)
            and "," not in other_address
            and not _is_wildcard(other_address)
        ):
            found = f"{other_address.rpartition(':')[0]}:{port}"
            what = "not set" if given is None else f"found the wildcard address {given}"
            document.warn(address, f"{what}: using {found}, derived from {other}.{key}")
            document.put(address, found, like=address)
            return


def _is_wildcard(address: object) -> bool:
    hosts = str(address).split(",")
    return isinstance(address, str) and any(_WILDCARD.fullmatch(host.strip()) for host in hosts)


def _parameter(document: Document, section: Keys, name: str) -> Keys:
    """Return the path of a parameter as the document spells it. PostgreSQL ignores case."""
    given = document.at((*section, "parameters"))
    names = cast(Iterable[object], given) if isinstance(given, dict) else ()
    spelt = next((one for one in map(str, names) if one.lower() == name), name)
    return (*section, "parameters", spelt)


def _note_asynchronous_choice(document: Document) -> None:
    """Set `synchronous_mode: off` in a file that omits that key, but whose parameters say that
    commits wait for no standby. Call this before `normalise_parameters` drops them."""
    mode = ("bootstrap", "dcs", "synchronous_mode")
    if document.at(mode) is not None:
        return
    for name, no_wait in _WAITS_FOR_NO_STANDBY.items():
        places = (_parameter(document, section, name) for section in (_POSTGRESQL, _SHARED))
        keys = next((keys for keys in places if document.at(keys) is not None), None)
        if keys is not None and as_shown(str(document.at(keys)).strip().lower()) in no_wait:
            document.warn(keys, _CHOOSES_ASYNCHRONOUS)
            document.put(mode, "off", like=keys)
            document.pop(keys)
            return


def normalise_parameters(document: Document) -> None:
    """Drop a weak synchronous_commit, and move restore_command to `recovery_conf`. The document may
    also be a dynamic configuration, whose `postgresql` section has the same keys."""
    for section in (_POSTGRESQL, _SHARED):
        commit = _parameter(document, section, "synchronous_commit")
        if is_weak_commit(document.at(commit)):
            document.ignore(commit, _COMMIT)
        restore = _parameter(document, section, "restore_command")
        if document.at(restore):
            document.move(restore, (*section, "recovery_conf", "restore_command"))
