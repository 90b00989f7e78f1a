"""Finds the libraries, locales and files that a server's parameters name."""

import os
import re
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from pgregent.common.utilities.booleans import is_off, is_on
from pgregent.common.utilities.parameter_names import SOCKETS
from pgregent.postgres.formats.parameter_values import split_list
from pgregent.postgres.formats.shell_commands import programs_in
from pgregent.postgres.needs.model import LIBDIR, Kind, Need, Needs, Source

LIBRARY_PATH = "dynamic_library_path"
PRELOAD = "shared_preload_libraries"
SESSION_LIBRARIES = ("session_preload_libraries", "local_preload_libraries")
ARCHIVER = "archive_library"
_LIBRARIES = (PRELOAD, *SESSION_LIBRARIES, ARCHIVER)
_LOCALES = ("lc_messages", "lc_monetary", "lc_numeric", "lc_time")
PARAMETERS = (*_LIBRARIES, *_LOCALES, LIBRARY_PATH)
"""The parameters that `with_settings` reads."""
BUILT_IN_LOCALES = ("", "C", "POSIX")
_TLS_FILES = (
    *("ssl_ca_file", "ssl_cert_file", "ssl_crl_dir", "ssl_crl_file"),
    *("ssl_dh_params_file", "ssl_key_file"),
)
_ABSOLUTE_PATH = re.compile(r"""(?<![^\s"'=>])/[^\s"';&|%]*%?""")
"""A path in a shell command, up to and with its first placeholder's percent sign."""


def libraries_in(parameter: str, value: str) -> Iterator[str]:
    """Yield the libraries that a parameter with this value loads."""
    for name in split_list(value):
        is_plugin = parameter == "local_preload_libraries" and "/" not in name
        yield f"{LIBDIR}/plugins/{name}" if is_plugin else name


def with_settings(needs: Needs, settings: Mapping[str, str]) -> Needs:
    """Return the needs of the same data on a server with these server-wide settings."""
    named = [
        Need(Kind.LIBRARY, name, source=Source.SETTING, user=key)
        for key in _LIBRARIES
        for name in libraries_in(key, settings.get(key, ""))
    ]
    named += (
        Need(Kind.LOCALE, settings[key], source=Source.SETTING, user=key)
        for key in _LOCALES
        if settings.get(key, "") not in BUILT_IN_LOCALES
    )
    others = (one for one in needs.items if one.source is not Source.SETTING)
    return replace(needs, items=(*named, *others), library_path=settings.get(LIBRARY_PATH, LIBDIR))


def for_copy(needs: Needs, settings: Mapping[str, str], data_dir: Path) -> Needs:
    """Return what another host needs for a copy with these settings. That includes the files
    outside the data directory, of which those of archive_command are looked up on this host."""
    named = ["krb_server_keyfile"]
    if is_on(settings.get("ssl")):
        named += _TLS_FILES
    if is_on(settings.get("logging_collector")):
        named.append("log_directory")
    paths = {settings.get(key, "").removeprefix("FILE:"): key for key in named}
    paths |= dict.fromkeys(split_list(settings.get(SOCKETS, "")), SOCKETS)
    if not is_off(settings.get("archive_mode", "off")):
        command = settings.get("archive_command", "")
        paths |= dict.fromkeys(_of_archiving(command, data_dir), "archive_command")
    files = (
        Need(Kind.FILE, path, source=Source.SETTING, user=key)
        for path, key in paths.items()
        if path.startswith("/")
    )
    changed = with_settings(needs, settings)
    return replace(changed, items=(*changed.items, *files))


def _of_archiving(command: str, data_dir: Path) -> Iterator[str]:
    """Yield the programs and directories of this host that the command evidently uses. Only what
    exists here is named, because the command's other words may be secret."""
    programs = list(programs_in(command))
    yield from filter(None, map(shutil.which, programs))
    if "mkdir" in programs:
        return
    for found in _ABSOLUTE_PATH.findall(command):
        path = Path(found).parent if found.endswith("%") else Path(found)
        if os.path.isdir(path) and not path.resolve().is_relative_to(data_dir.resolve()):
            yield str(path)
