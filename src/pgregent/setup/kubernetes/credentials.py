"""What the chart's pods need to talk to agents, in files that the chart mounts from Secrets."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.adapters.tls_reload import RenewingContext, new_context
from pgregent.core.errors import Refused

AGENT_PORT = 8008


@dataclass(frozen=True, slots=True)
class Credentials:
    directory: Path

    def secret(self) -> str:
        """Return pgregent.key, as an agent reads it from a file. Raises Refused."""
        file = self.directory / "key"
        try:
            return file.read_text().removesuffix("\n").removesuffix("\r")
        except (OSError, UnicodeError) as error:
            why = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
            raise Refused(
                f"--credentials: could not read {file}: {why}; expected the agents' key"
            ) from None

    def replace(self, files: Mapping[str, bytes]) -> None:
        """Write the files, in a directory of this process instead of a mounted one."""
        for name in ("ca.crt", "key"):
            (self.directory / name).write_bytes(files[name])

    def tls(self) -> ssl.SSLContext:
        """Return a context that trusts only the members' CA. Raises Refused."""
        return RenewingContext(self._context, [self.directory / "ca.crt"])

    def _context(self) -> ssl.SSLContext:
        file = self.directory / "ca.crt"
        context = new_context()
        try:
            context.load_verify_locations(file)
        except OSError as error:
            raise Refused(
                f"--credentials: could not load {file}: {error.strerror}; expected the certificate "
                "of the members' CA, in PEM"
            ) from None
        return context
