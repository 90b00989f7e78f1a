"""`patronictl query`: run SQL on a member, with libpq's defaults for the user and the password."""

import time
from collections.abc import Mapping
from typing import IO, Any

import click
import psycopg

from pgregent.cli.help_text import Command
from pgregent.cli.options import FORMATS, watch_options
from pgregent.cli.patroni_names.output import Rows, print_documents, print_separated, print_table
from pgregent.cli.target import role_option
from pgregent.core.errors import Refused
from pgregent.operations.client.members import has_role
from pgregent.operations.client.target import Source, Target, poll_agents, target_from

_IN_RECOVERY = {"primary": False, "replica": True, "standby": True, "standby-leader": True}


@click.command(
    "query",
    cls=Command,
    examples={
        "Run a statement on the primary.": "patronictl query main -U postgres -c 'SELECT now()'"
    },
)
@click.argument(
    "cluster",
    required=False,
    help="The cluster's name (`scope`). It is needed only if the configuration file has none.",
)
@click.option("-c", "--command", "sql", metavar="SQL", help="The statements to run.")
@click.option("-f", "--file", type=click.File("rb"), help="Run this file's statements.")
@role_option("Connect to the first member with this role [default: leader].")
@click.option("-m", "--member", metavar="NAME", help="Connect to this member.")
@click.option("-U", "--username", metavar="USER", help="Connect as this database user.")
@click.option("-d", "--dbname", metavar="DATABASE", help="Connect to this database.")
@click.option("--password", is_flag=True, help="Prompt for the password.")
@click.option(
    "--format",
    "form",
    type=click.Choice(FORMATS),
    default="tsv",
    show_default=True,
    help="The form of the output.",
)
@click.option("--delimiter", default="\t", help="The separator of tsv's columns [default: a tab].")
@watch_options
@click.pass_obj
def command(source: Source, cluster: str | None, **options: Any) -> None:
    """Run SQL on a member, and print the last result.

    As with Patroni, an error is printed as a row, and the exit code is 0. PostgreSQL's message goes
    to standard error.
    """
    sql = _statements(options["sql"], options["file"])
    role = options["role"]
    member = options["member"]
    form = options["form"]
    if role and member:
        raise Refused("--role and --member are mutually exclusive options")
    login = {"user": options["username"], "dbname": options["dbname"]}
    if options["password"]:
        login["password"] = click.prompt("Password", hide_input=True)
    target = target_from(source, cluster)
    while True:
        columns, rows = _run(target, role, member, login, sql)
        if form == "tsv" or not columns:
            print_separated(columns, rows, options["delimiter"])
        elif form == "pretty":
            print_table(columns, rows)
        else:
            print_documents(form, [dict(zip(columns, row, strict=True)) for row in rows])
        if options["every"] is None:
            return
        time.sleep(options["every"])


def _statements(sql: str | None, file: IO[bytes] | None) -> bytes:
    if file is not None and sql is not None:
        raise Refused("--file and --command are mutually exclusive options")
    if file is not None:
        return file.read()
    if sql is None:
        raise Refused("You need to specify either --command or --file")
    return sql.encode(errors="surrogateescape")


def _run(
    target: Target, role: str | None, member: str | None, login: Mapping[str, Any], sql: bytes
) -> tuple[list[str], Rows]:
    """Return the columns and rows, or no columns and one row with the time and an error."""
    to = f"to member {member} " if member else f"to role {role} " if role else ""
    failure = f"No connection {to}is available"
    address = _address(target, role or ("any" if member else "leader"), member)
    try:
        if address is not None:
            with psycopg.connect(
                **address, **login, autocommit=True, connect_timeout=5, client_encoding="UTF8"
            ) as connection:
                if _has_role(connection, role):
                    return _last_result(connection.execute(sql))
    except psycopg.Error as error:
        click.echo(error, err=True)
        failure = f"ERROR, SQLSTATE: {error.sqlstate or error}".replace("\n", " ")
    return [], [[time.strftime("%Y-%m-%d %H:%M:%S"), failure]]


def _address(target: Target, role: str, wanted: str | None) -> dict[str, Any] | None:
    statuses = poll_agents(target)
    for member in statuses.members:
        name = member.name
        is_there = wanted == name or (wanted is None and member.state != "not answering")
        if is_there and has_role(name, statuses.primary, role, statuses.standby_leader):
            return {"host": member.host, "port": member.port}
    return None


def _has_role(connection: psycopg.Connection[Any], role: str | None) -> bool:
    """Ask the server itself, since its role may have just changed."""
    if role not in _IN_RECOVERY:
        return True
    row = connection.execute("SELECT pg_catalog.pg_is_in_recovery()").fetchone()
    return row == (_IN_RECOVERY[role],)


def _last_result(cursor: psycopg.Cursor[Any]) -> tuple[list[str], Rows]:
    while cursor.nextset():
        pass
    if cursor.description is None:
        return [], []
    return [column.name for column in cursor.description], cursor.fetchall()
