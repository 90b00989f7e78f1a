"""Reads a report's archive."""

import io
import tarfile
from dataclasses import dataclass


@dataclass(frozen=True)
class Archive:
    """The texts of the files, by their names below the archive's folder."""

    files: dict[str, str]

    @property
    def everything(self) -> str:
        return "\n".join(f"{name}\n{text}" for name, text in self.files.items())

    def section(self, title: str) -> list[str]:
        """Return the lines of a section of the first file."""
        blocks = [block.splitlines() for block in self.files["README.txt"].split("\n\n")]
        (lines,) = (rest for first, *rest in blocks if first == title)
        return [line.strip() for line in lines]

    def lacks(self, *words: str) -> bool:
        """Whether the first file names something missing with all these words."""
        return any(all(word in line for word in words) for line in self.section("Missing"))

    @property
    def timeline(self) -> list[tuple[str, str, str, str]]:
        """The time, the member, the kind and the first line of each entry."""
        lines = self.files["timeline.log"].splitlines()
        fields = (line.split(maxsplit=4) for line in lines if not line.startswith(" "))
        return [(f"{day} {time}", member, kind, text) for day, time, member, kind, text in fields]

    def texts_of(self, member: str) -> list[str]:
        return [text for _, name, _, text in self.timeline if name == member]


def unpack(content: bytes) -> Archive:
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        return Archive(
            {
                member.name.partition("/")[2]: file.read().decode()
                for member in archive
                if (file := archive.extractfile(member))
            }
        )
