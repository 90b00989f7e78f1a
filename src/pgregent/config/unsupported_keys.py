"""Patroni's functions that are not supported yet, by section and key, each with what to do instead:
a message refuses each by its name."""

from collections.abc import Mapping

_DCS = "expected `etcd3` or `zookeeper`: move the cluster's Patroni to one of them first"
_MEMBERS = "name all members in `hosts`"
_NO_VETO = "nothing may delay a failover: remove it"
_PARAMETERS = "PostgreSQL's configuration file is always postgresql.conf: remove it"

DCS_LATER = frozenset({"consul", "exhibitor", "kubernetes", "raft"})

LATER: Mapping[str, Mapping[str, str]] = {
    "": {**dict.fromkeys(sorted(DCS_LATER), _DCS), "citus": "such a cluster stays with Patroni"},
    "etcd3": dict.fromkeys(("proxy", "use_proxies", "srv", "srv_suffix"), _MEMBERS),
    "postgresql": {
        "bin_name": "PostgreSQL's programs need their own names: name their folder in bin_dir",
        "pre_promote": _NO_VETO,
        "before_stop": _NO_VETO,
        "krbsrvname": "agents log in by password or certificate: remove it",
        "config_base_name": _PARAMETERS,
    },
    **{
        f"postgresql.authentication.{role}": {
            "sslpassword": "use a key without a passphrase (`openssl pkey`)",
            "sslnegotiation": "remove it",
        }
        for role in ("superuser", "replication", "rewind")
    },
}
