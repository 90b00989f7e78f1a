"""The addresses of etcd's servers that a process may use: the given ones, and learned ones."""

import asyncio
import os
from dataclasses import dataclass
from pathlib import Path

from pgregent.common.adapters.dcs.etcd.connection import Link, SharedToken
from pgregent.common.adapters.dcs.etcd.options import EtcdOptions
from pgregent.common.utilities import state_files
from pgregent.common.utilities.failure_log import warn_once
from pgregent.core.errors import Refused

FILE = "etcd-servers.json"
"""In the state directory. An agent may restart while its only given server is lost."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    """A URL that the voting member with the ID `member` advertises, and at which it has served."""

    url: str
    member: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Learned:
    """The addresses in the etcd cluster with the ID `cluster`, to which the URLs `given` led."""

    given: tuple[str, ...] = ()
    cluster: str = ""
    addresses: tuple[Address, ...] = ()


class Servers:
    """Reads `file`, if there is one. What was learned from other given addresses is discarded."""

    def __init__(self, options: EtcdOptions, file: Path | None = None) -> None:
        self.options = options
        self._file = file
        self._saved = Learned()
        # The user of a command may not be allowed to read the state directory.
        if file is not None and os.access(file, os.R_OK):
            self._saved = state_files.load(file, Learned) or Learned()
        applies = options.may_learn and set(self._saved.given) == set(options.urls)
        self.learned = self._saved if applies else Learned()

    @property
    def learned_urls(self) -> tuple[str, ...]:
        """The learned URLs that are not also given."""
        urls = (address.url for address in self.learned.addresses)
        return tuple(url for url in urls if url not in self.options.urls)

    def link_to(self, url: str, token: SharedToken) -> Link:
        """Return a link. Unless its URL is given, it must lead to the cluster that named it."""
        cluster = None if url in self.options.urls else self.learned.cluster
        return Link(url, self.options, token, cluster=cluster)

    async def save(self) -> None:
        """Write `learned` to the file if it has changed. A failure is logged."""
        learned = self.learned if self.learned.addresses else Learned()
        if self._file is None or learned == self._saved:
            return
        try:
            await asyncio.to_thread(state_files.save, self._file, learned)
        except Refused as refused:
            warn_once(f"the learned addresses of etcd will be lost with a restart: {refused}")
        else:
            self._saved = learned
