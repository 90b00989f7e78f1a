"""Rewrites what Patroni reads and the schema does not: older places and shorter forms of keys."""

import os
import re
from typing import Any, cast

from pgregent.config.dynamic import DcsPostgresql
from pgregent.config.environment import ETCD
from pgregent.config.parameters import is_weak_commit
from pgregent.config.schema import Postgresql
from pgregent.config.sections import bootstrap_method, replica_methods
from pgregent.config.sections.base import NO_EFFECT, key_names
from pgregent.config.yaml_document import Document, Finding, Keys, dotted

_POSTGRESQL: Keys = ("postgresql",)
_SHARED: Keys = ("bootstrap", "dcs", "postgresql")
_LOGINS: Keys = ("postgresql", "authentication")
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
    "read as `etcd3`: pgregent uses etcd's v3 API (etcd 3.4 or newer), and does not see the keys "
    "of a Patroni that uses v2; to take over its cluster, let Patroni use `etcd3` first"
)

_COMMIT = (
    f"{NO_EFFECT}: it stays on, since an acknowledged commit could be lost; sessions, and roles by "
    "ALTER ROLE, may set it for themselves"
)


def rename_etcd(document: Document) -> None:
    """Read the section `etcd` as `etcd3`. Call this before the environment is laid over the file:
    its variables are those of `etcd3`."""
    old, new = ("etcd",), ("etcd3",)
    if not isinstance(document.value, dict) or document.at(old) is None:
        return
    if document.at(new) is None:
        document.remark(old, _ETCD)
        document.move(old, new)
    else:
        text = "given beside etcd3, expected one DCS: remove one of the two"
        document.mistakes.append(document.finding(old, text))
        document.take(old)


def respell(document: Document) -> None:
    """Rewrite the file's other keys, once the environment is laid over it."""
    used = sorted(name for name in document.variables.values() if name.startswith(ETCD))
    if used and not any(remark.key == "etcd" for remark in document.remarks):
        document.remarks.append(Finding(0, "", _ETCD, used[0]))
    _port_of_etcd(document)
    _one_way_to_name_etcd(document)
    _paths(document)
    _logins(document)
    _members_own_keys(document)
    _addresses(document)
    settle(document)
    replica_methods.gather(document)
    bootstrap_method.gather(document)


def _port_of_etcd(document: Document) -> None:
    """Patroni's key for the port of those hosts that are given without one."""
    port = document.take(("etcd3", "port"))
    for key in (("etcd3", "hosts"), ("etcd3", "host")):
        given = document.at(key)
        if port is None or not isinstance(given, str | list):
            continue
        hosts = given.split(",") if isinstance(given, str) else cast(list[Any], given)
        whole = [host if ":" in str(host) else f"{str(host).strip()}:{port}" for host in hosts]
        document.put(key, whole if key[-1] == "hosts" else ",".join(map(str, whole)), of=key)


def _paths(document: Document) -> None:
    """Relative paths count from the directory in which the agent is started."""
    for name in ("data_dir", "config_dir", "bin_dir", "pgpass"):
        key = ("postgresql", name)
        given = document.at(key)
        if isinstance(given, str) and given.strip() and not os.path.isabs(given):
            whole = os.path.abspath(given)
            text = f"taken as {whole}, from the directory in which the agent is started"
            document.remark(key, f"found {given}: {text}")
            document.put(key, whole, of=key)


def _one_way_to_name_etcd(document: Document) -> None:
    given = [key for key in ("url", "hosts", "host") if document.at(("etcd3", key))]
    for key in given[1:]:
        text = f"{NO_EFFECT}: etcd3.{given[0]} is given too, and counts, as in Patroni"
        document.remark(("etcd3", key), text)
        document.take(("etcd3", key))


def _logins(document: Document) -> None:
    """Patroni's older places for user names and passwords, and its user without a name."""
    for section in ("restapi", "ctl"):
        login = document.at((section, "auth"))
        if isinstance(login, str) and not document.has((section, "authentication")):
            name, _, password = login.partition(":")
            pair = {"username": name, "password": password}
            document.put((section, "authentication"), pair, of=(section, "auth"))
            document.take((section, "auth"))
    if not document.has(("name",)) and document.at(("postgresql", "name")):
        document.move(("postgresql", "name"), ("name",))
    if not document.has(_LOGINS):
        for role in ("replication", "superuser"):
            _move_if_there(document, ("postgresql", role), (*_LOGINS, role))
    if not document.has((*_LOGINS, "superuser")):
        _move_if_there(document, ("postgresql", "pg_rewind"), (*_LOGINS, "superuser"))
    name = (*_LOGINS, "superuser", "username")
    if isinstance(document.at(_POSTGRESQL), dict) and not document.at(name):
        document.put(name, "postgres", of=(*_LOGINS, "superuser"))
        document.remark(name, "missing: taken as postgres")


def _move_if_there(document: Document, old: Keys, new: Keys) -> None:
    if isinstance(document.at(old), dict):
        document.move(old, new)


def _members_own_keys(document: Document) -> None:
    """Patroni merges `postgresql` of the dynamic configuration into that of the member. Here some
    of its keys are the member's own."""
    own = key_names(Postgresql).keys() - key_names(DcsPostgresql).keys() - _NEVER_SHARED
    for key in sorted(own):
        old, new = (*_SHARED, key), (*_POSTGRESQL, key)
        if document.at(old) is not None and not document.has(new):
            text = f"read as {dotted(new)}: here each member's file says this for itself"
            document.remark(old, text)
            document.move(old, new)


def _addresses(document: Document) -> None:
    for name in ("listen", "connect_address", "proxy_address"):
        key = ("postgresql", name)
        text = document.at(key)
        if isinstance(text, str) and _HOST.fullmatch(text.strip()):
            document.put(key, f"{text.strip()}:{_PORT}", of=key)
    listen = document.at(("restapi", "listen"))
    if isinstance(listen, str) and listen.startswith(":"):
        document.put(("restapi", "listen"), f"*{listen}", of=("restapi", "listen"))
    for section, other in (("postgresql", "restapi"), ("restapi", "postgresql")):
        _address_of_host(document, section, other)


def _address_of_host(document: Document, section: str, other: str) -> None:
    """Where a section does not say at which address others reach it, the other section may: both
    are about the same host."""
    address, listen = (section, "connect_address"), document.at((section, "listen"))
    given, port = document.at(address), str(listen).rpartition(":")[2]
    if not _is_wildcard(given or listen) or not port.isdigit():
        return
    for key in ("connect_address", "listen"):
        theirs = document.at((other, key))
        if isinstance(theirs, str) and "," not in theirs and not _is_wildcard(theirs):
            found = f"{theirs.rpartition(':')[0]}:{port}"
            what = "missing" if given is None else f"found {given}, to which nobody can connect"
            document.remark(address, f"{what}: taken as {found}, after {other}.{key}")
            document.put(address, found, of=address)
            return


def _is_wildcard(address: object) -> bool:
    hosts = str(address).split(",")
    return isinstance(address, str) and any(_WILDCARD.fullmatch(host.strip()) for host in hosts)


def settle(document: Document) -> None:
    """Take out what is the same for all clusters. The document may also be a whole dynamic
    configuration, whose section `postgresql` has these keys, too."""
    for section in (_POSTGRESQL, _SHARED):
        commit = (*section, "parameters", "synchronous_commit")
        if is_weak_commit(document.at(commit)):
            document.remark(commit, _COMMIT)
            document.take(commit)
        restore = (*section, "parameters", "restore_command")
        if document.at(restore):
            document.move(restore, (*section, "recovery_conf", "restore_command"))
