"""The pgBackRest stanza into which a member archives. Functions raise Refused, Unavailable."""

from collections.abc import Sequence

from pgregent.core.errors import Refused, Unavailable
from pgregent.postgres.conf import auto_conf, wal_sizes
from pgregent.postgres.instance import Instance
from pgregent.postgres.pgbackrest.calls import Call
from pgregent.postgres.pgbackrest.command_line import call_in
from pgregent.postgres.pgbackrest.decisions.stanzas import Stanza, StanzaCluster, infer_segment_size
from pgregent.postgres.pgbackrest.output import UnparsableInfo
from pgregent.postgres.pgbackrest.programs import READ_TIMEOUT_S
from pgregent.postgres.wal.layout import SEGMENT_SIZES


def uses_pgbackrest(instance: Instance) -> bool:
    return call_in(instance.parameters.get("archive_command", "")) is not None


def require_call(instance: Instance) -> Call:
    """Return pgBackRest with the options of archive_command. The member's other commands do not
    count, because they may read the stanza of another cluster."""
    if (call := call_in(instance.parameters.get("archive_command", ""))) is None:
        raise Refused(
            f"the archive_command of {instance.name} is not a plain call of pgBackRest: set up "
            "pgBackRest as docs/backup.md describes"
        )
    return Call(instance, call)


async def read_stanza(instance: Instance, timeout: float = READ_TIMEOUT_S) -> Stanza:
    """Run `pgbackrest info`, and check its result with `readable_stanza`."""
    call = require_call(instance)
    _require_no_override(instance)
    return readable_stanza(await call.info(timeout=timeout))


def only_stanza(stanzas: Sequence[Stanza]) -> Stanza:
    if len(stanzas) != 1:
        raise UnparsableInfo(f"found {len(stanzas)} stanzas, expected one")
    return stanzas[0]


def readable_stanza(stanzas: Sequence[Stanza]) -> Stanza:
    """Return the only stanza. An unreadable repository is ignored if another one has a backup.
    Otherwise it is an error, because the stanza would seem to be new or empty."""
    stanza = only_stanza(stanzas)
    if stanza.errors and not stanza.listed:
        key, error = next(iter(stanza.errors.items()))
        raise Unavailable(f"pgBackRest's repo{key}", error)
    return stanza


def _require_no_override(instance: Instance) -> None:
    """Refuse if ALTER SYSTEM has set another call of pgBackRest as archive_command. In a copy, it
    may name the original's stanza, which has the same system identifier."""
    altered = auto_conf.read_owned_settings(instance.data_dir, ["archive_command"])
    for name, command in altered.items():
        if call_in(command) != call_in(instance.parameters[name]):
            raise Refused(
                f"ALTER SYSTEM overrides archive_command on {instance.name}, so the configured "
                "stanza may be another cluster's: set the same command with `pgregent edit-config`",
                "foreign_archive",
            )


async def read_own_stanza(instance: Instance, system_id: str) -> Stanza:
    """Return the server's stanza, or refuse it if it belongs to another cluster."""
    stanza = await read_stanza(instance)
    if not stanza.accepts(system_id):
        raise Refused(
            f"the stanza {stanza.name} belongs to another cluster: use another repository, or if "
            "that cluster is lost, restore it with `pgregent restore --original-is-gone`"
        )
    return stanza


def segment_size_of(stanza: Stanza, cluster: StanzaCluster, own_size: int) -> int:
    """Return the size of a cluster's WAL segments, which is most likely the member's `own_size`."""
    ranges = [backup.wal for backup in stanza.listed if backup.wal and backup.cluster == cluster]
    sizes = (own_size, wal_sizes.INITDB_DEFAULT, *sorted(SEGMENT_SIZES))
    return infer_segment_size(ranges, sizes) or own_size
