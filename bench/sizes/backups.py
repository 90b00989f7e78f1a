"""Makes many full backups of one, with hard links, which take neither time nor room."""

import hashlib
import subprocess
from configparser import ConfigParser
from datetime import datetime, timedelta
from pathlib import Path

_LABEL = "%Y%m%d-%H%M%SF"


def multiply(stanza_dir: Path, count: int) -> None:
    """Add older copies of the only backup of a stanza, until it has `count` backups."""
    info = ConfigParser(delimiters="=", interpolation=None, strict=False)
    info.optionxform = str  # The labels have capitals.
    info.read(stanza_dir / "backup.info")
    [(label, entry)] = info["backup:current"].items()
    taken = datetime.strptime(label, _LABEL)
    older = [(taken - timedelta(seconds=n)).strftime(_LABEL) for n in range(count - 1, 0, -1)]
    for other in older:
        subprocess.run(["cp", "-al", stanza_dir / label, stanza_dir / other], check=True)
    info["backup:current"] = dict.fromkeys([*older, label], entry)
    info.remove_option("backrest", "backrest-checksum")
    info["backrest"]["backrest-checksum"] = f'"{_checksum(info)}"'
    for name in ("backup.info", "backup.info.copy"):
        with (stanza_dir / name).open("w") as file:
            info.write(file, space_around_delimiters=False)


def _checksum(info: ConfigParser) -> str:
    """pgBackRest hashes the file as one JSON object. The values are JSON already."""

    def as_object(members: dict[str, str]) -> str:
        return "{" + ",".join(f'"{key}":{value}' for key, value in members.items()) + "}"

    text = as_object({name: as_object(dict(info[name])) for name in info.sections()})
    return hashlib.sha1(text.encode()).hexdigest()
