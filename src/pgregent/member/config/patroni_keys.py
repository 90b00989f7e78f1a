"""Patroni's keys that are not in the schema, each with what to do or what applies instead."""

from collections.abc import Mapping

from pgregent.member.config.yaml_document import Keys

_DCS = "expected `etcd3`, `zookeeper` or `consul`: move the Patroni cluster to one of them first"
_MEMBERS = "list all etcd members in `hosts`"
_PARAMETERS = "PostgreSQL's configuration file is always postgresql.conf: remove it"
_PROGRAMS = "PostgreSQL's programs must have their standard names: set bin_dir instead"
_PASSPHRASE = "use a key without a passphrase (`openssl pkey`)"
_ROLES = ("superuser", "replication", "rewind")

UNSUPPORTED_DCS = frozenset({"exhibitor", "raft"})

UNSUPPORTED_KEYS: Mapping[Keys, str] = {
    **{(dcs,): _DCS for dcs in sorted(UNSUPPORTED_DCS)},
    ("citus",): "keep Citus clusters on Patroni",
    **{("etcd3", key): _MEMBERS for key in ("srv", "srv_suffix")},
    ("etcd3", "proxy"): "give its address as `url`, and set `use_proxies: true`",
    ("postgresql", "bin_name"): _PROGRAMS,
    ("postgresql", "krbsrvname"): "agents authenticate by password or certificate: remove it",
    ("postgresql", "config_base_name"): _PARAMETERS,
    **{("postgresql", "authentication", role, "sslpassword"): _PASSPHRASE for role in _ROLES},
    **{("postgresql", "authentication", role, "sslnegotiation"): "remove it" for role in _ROLES},
}
"""Features that are not supported yet. Setting one of these keys is an error."""

_CLONED = "such a member is recloned, and its old data directory is set aside"
_REWIND = "pgregent passes no custom options to pg_rewind"
_CLUSTER_WIDE = "set bootstrap.dcs.postgresql.{} instead, which applies to all members"
IGNORED_KEYS: Mapping[str, str] = {
    "bootstrap.users": "no roles are created, as in Patroni since 4.0: create them with SQL, for "
    "instance in bootstrap.post_bootstrap",
    "postgresql.use_pg_rewind": _CLUSTER_WIDE.format("use_pg_rewind"),
    "postgresql.use_slots": _CLUSTER_WIDE.format("use_slots"),
    "postgresql.pg_rewind": "pg_rewind connects as postgresql.authentication.rewind, or as the "
    "superuser",
    **{
        f"{section}.{key}": text
        for section in ("postgresql", "bootstrap.dcs.postgresql")
        for key, text in {
            "remove_data_directory_on_rewind_failure": _CLONED,
            "remove_data_directory_on_diverged_timelines": _CLONED,
            "rewind": _REWIND,
        }.items()
    },
}
"""Patroni's keys that have no effect in pgregent, each with what applies instead."""
HARMLESS_KEYS = frozenset(key for key, instead in IGNORED_KEYS.items() if instead == _CLONED)
"""Those of them that the operator may leave as they are."""
