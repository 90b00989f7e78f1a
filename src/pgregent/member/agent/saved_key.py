"""Keeps the keys that all members have across a restart of the agent. An agent that knew only its
own keys would be cut off from the members that do not have them yet.

`cluster.key` holds the member's key, and is all that release 0.6 has stored. `watcher.key` holds
that key again, followed by the watcher's. If the two files disagree, the keys count as weak.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from pgregent.common.adapters.peers.auth import derive_key
from pgregent.common.adapters.peers.keys import derive_keys
from pgregent.common.ports.keyring import AgentKeys, Keyring
from pgregent.common.utilities.atomic_files import file_errors, write_file
from pgregent.member.agent.authentication import read_keys
from pgregent.member.config.load import Loaded
from pgregent.member.config.schema import AgentConfig

_MEMBER_FILE = "cluster.key"
_WATCHER_FILE = "watcher.key"


def open_keyring(config: AgentConfig, state_dir: Path, load: Callable[[], Loaded]) -> Keyring:
    """Return the configured keys with the saved ones. A key that anybody can derive is not
    inherited once the file has a secret in its place."""
    own = derive_keys(config.secrets)
    saved = load_keys(state_dir)
    if saved is not None and saved.member == own.member:
        saved = own
    elif saved is not None and config.secret and saved.watcher == derive_key("", config.scope):
        saved = None if saved.is_weak else AgentKeys(member=saved.member, watcher=own.watcher)
    return Keyring(own, partial(read_keys, load), saved)


def load_keys(state_dir: Path) -> AgentKeys | None:
    """Return None if no key was saved. Raises Refused if a file is unreadable."""
    if not (member := _read(state_dir / _MEMBER_FILE)):
        return None
    both = _read(state_dir / _WATCHER_FILE)
    if both.startswith(member):
        return AgentKeys(member=member, watcher=both.removeprefix(member))
    return AgentKeys.weak(member)


def save_keys(state_dir: Path, keys: AgentKeys) -> None:
    """Raises OSError. After a crash between the two writes, the earlier member's key counts as
    weak, which cuts off no member."""
    write_file(state_dir / _WATCHER_FILE, b"" if keys.is_weak else keys.member + keys.watcher)
    write_file(state_dir / _MEMBER_FILE, keys.member)


def _read(file: Path) -> bytes:
    """Only a missing file means that no key was saved. Without the saved key, this agent could be
    cut off from the other members, or accept a weak key again."""
    with file_errors("could not read", name_file=True), suppress(FileNotFoundError):
        return file.read_bytes()
    return b""
