"""A record of pgregent's in the comment on a built-in object: one line that begins with a label.
The rest of the comment belongs to the operator."""


def words_of(comment: str | None, label: str) -> list[str]:
    """Return the words of the record; none if the comment has no record."""
    return (comment or "").partition(label)[2].partition("\n")[0].split()


def with_record(comment: str | None, label: str, words: list[str]) -> str:
    """Return the comment with this record as its last line, where earlier releases expect it.
    Without words, the record is removed."""
    before, found, rest = (comment or "").partition(label)
    lines = (
        before.removesuffix("\n") if found else before,
        rest.partition("\n")[2],
        " ".join((label, *words)) if words else "",
    )
    return "\n".join(filter(None, lines))
