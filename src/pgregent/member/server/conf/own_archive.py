"""Puts a restored cluster's own archive settings in place of those in another cluster's backup."""

from collections.abc import Mapping
from pathlib import Path

from pgregent.common.utilities.atomic_files import file_errors, file_mode, write_file
from pgregent.postgres.conf import auto_conf
from pgregent.postgres.conf.setting_lines import format_settings
from pgregent.postgres.formats.conf_format import AUTO_CONF, BASE_CONF
from pgregent.postgres.instance import Directories, Instance

UNSET = {
    "archive_mode": "off",
    **dict.fromkeys(("archive_command", "archive_library"), ""),
    **dict.fromkeys(("archive_cleanup_command", "recovery_end_command"), ""),
}
"""The parameters with which a server changes an archive, and their defaults."""
_COMMENT = "# Added by `pgregent restore`: the archive settings above are another cluster's.\n"


def own_lines(instance: Instance, settings: Mapping[str, str]) -> dict[str, str]:
    """Return, by file, the lines that put the member's `own_settings` in place of a backup's."""
    altered = auto_conf.read_owned_settings(instance.data_dir, settings)
    elsewhere = {*altered, *instance.parameters}
    base = {name: UNSET[name] if name in elsewhere else value for name, value in settings.items()}
    return {
        BASE_CONF: _COMMENT + format_settings(base),
        AUTO_CONF: format_settings(altered),
    }


def write_own_lines(dirs: Directories, place: Path, lines: Mapping[str, str]) -> None:
    """Append `own_lines` to the files in `place`, where they also override included files."""
    auto_conf.strip_auto_conf(place, dirs.owner, also=UNSET)
    for name, text in lines.items():
        with file_errors("could not read", name_file=True):
            before = (place / name).read_bytes() if (place / name).exists() else b""
        if not before.endswith(added := text.encode(errors="surrogateescape")):
            write_file(place / name, before + b"\n" + added, dirs.owner, mode=file_mode(place))
