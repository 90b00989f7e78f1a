"""The scenario's writers, which slow down while the checks read all rows."""

from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import replace

from pgregent.operations.drill.writers import Writers

SLOWDOWN = 10


class AdjustableWriters(Writers):
    @contextmanager
    def slowed(self) -> Generator[None]:
        """The rows that are written during one check lengthen all later ones. At the full rate, a
        run on a slow machine takes hours."""
        usual = [(writer, writer.client) for writer in self._writers]
        for writer, client in usual:
            pace = replace(client.pace, rate=client.pace.rate / SLOWDOWN)
            writer.client = replace(client, pace=pace)
        try:
            yield
        finally:
            for writer, client in usual:
                writer.client = client
