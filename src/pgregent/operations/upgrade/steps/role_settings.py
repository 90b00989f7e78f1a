"""Keeps the settings of ALTER ROLE ALL, which pg_dumpall leaves out."""

from pgregent.core.errors import Refused
from pgregent.operations.upgrade.steps import facts
from pgregent.operations.upgrade.steps.programs import Installed, Programs


async def restore(programs: Programs, new: Installed) -> None:
    """Store them in the new cluster. In binary upgrade mode, it changes no linked file."""
    found = {d.name: d.value for d in programs.cluster.defaults if d.is_for_all}
    if not found:
        return
    async with programs.server(new, "-b", "-c fsync=off"), programs.session() as conn:
        names = [name for name in found if "." not in name]
        query = t"SELECT n FROM unnest({names}::text[]) n WHERE current_setting(n, true) IS NULL"
        if unknown := await facts.rows(conn, query):
            raise Refused(
                f"the new version does not know {', '.join(unknown)}: run ALTER ROLE ALL RESET "
                "for each"
            )
        # ALTER ROLE would need each parameter's own quoting.
        await facts.rows(
            conn, "DELETE FROM pg_db_role_setting WHERE (setdatabase, setrole) = (0, 0)"
        )
        entries = [f"{name}={value}" for name, value in found.items()]
        await facts.rows(conn, t"INSERT INTO pg_db_role_setting VALUES (0, 0, {entries}::text[])")
