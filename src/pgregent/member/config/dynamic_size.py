"""How large the dynamic configuration may be, so that the DCS and all members accept it."""

BYTES_MAX = 750_000
"""A request to etcd has 1.5 MiB for the old and the new value. A ConfigMap has 1 MiB for the value
in Base64, and a node of ZooKeeper 1 MiB."""
CONSUL_BYTES_MAX = 375_000
"""A transaction has 512 KiB for the value in Base64."""
_REMEDY = "move lines of pg_hba or pg_ident to the members' files"


def why_too_large(text: str, most: int) -> str:
    """Return what was expected if this JSON has more than `most` bytes; otherwise ""."""
    size = len(text.encode("utf-8", "replace"))
    if size <= most:
        return ""
    return f"at most {most} bytes of JSON in this DCS, not {size}: {_REMEDY}"
