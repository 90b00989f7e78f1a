"""Sends the primary's map to a standby, in parts. The map has no table data."""

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from pgregent.common.client.replies import Reply
from pgregent.common.messages.warmup import FetchBlockMap
from pgregent.common.utilities.atomic_files import file_errors
from pgregent.core.errors import Unavailable
from pgregent.member.api.signed.route import Data
from pgregent.member.warmup.cache import block_map
from pgregent.member.warmup.pace import Pace

_VERSION = "Pgregent-Version"
_PART_BYTES = 256 << 10
_PART_COST = 10
"""A part counts this many times against the rate, because WAL shares the network."""


def answer_part(path: Path, request: FetchBlockMap) -> Data:
    """Return a part of the map. Blocks. Raises Refused."""
    with file_errors(f"could not read {path}"), block_map.reading(path) as file:
        status = os.fstat(file.fileno())
        version = status.st_mtime_ns if status.st_size else request.known
        is_wanted = version != request.known and 0 <= request.offset < status.st_size
        part = os.pread(file.fileno(), _PART_BYTES, request.offset) if is_wanted else b""
    context = _signed_context(request, str(version))
    return Data(body=part, context=context, headers={_VERSION: str(version)})


def fetch_map(path: Path, send: Callable[[FetchBlockMap], Reply], pace: Pace) -> int | None:
    """Update the map at `path`, and return its version: 0 if there is none yet, and None if the
    primary does not accept the request. Blocks. Raises Unavailable, OSError, Interrupted."""
    request = FetchBlockMap(known=path.stat().st_mtime_ns if path.exists() else 0, offset=0)
    if (reply := send(request)).is_denied:
        return None
    if (version := _version_of(reply, request)) == request.known:
        return version
    with block_map.replacing(path) as file:
        while file.write(reply.body) == _PART_BYTES:
            pace.rest(_PART_COST * _PART_BYTES)
            request = replace(request, offset=file.tell())
            if _version_of(reply := send(request), request) != version:
                raise Unavailable("peer", "the map of cached blocks has changed meanwhile")
    os.utime(path, ns=(version, version), follow_symlinks=False)
    return version


def _version_of(reply: Reply, request: FetchBlockMap) -> int:
    """Return the version of the map that a part is from. Raises Unavailable unless it is signed."""
    version = reply.header(_VERSION)
    reply.signed_data(_signed_context(request, version), "the primary's map of cached blocks")
    return int(version)


def _signed_context(request: FetchBlockMap, version: str) -> str:
    return f"{request.path} {request.offset} {version}"
