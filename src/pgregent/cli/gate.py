"""`pgregent gate`: the entry point process that `up` starts."""

from pathlib import Path

import click


@click.command("gate", hidden=True)
@click.argument("directory", metavar="DIR")
def command(directory: str) -> None:
    """Run the entry point of the cluster in DIR, in the foreground."""
    from pgregent.agent.memory import import_aiohttp_without_certificates

    import_aiohttp_without_certificates()
    from pgregent.up.cluster_dir import open_cluster
    from pgregent.up.gate import run_gate

    run_gate(open_cluster(Path(directory).resolve()))
