"""Builds the page of a sequence as PostgreSQL's replay does; see "Database Page Layout" in its
manual."""

import struct
import sys

PAGE_SIZE = 8192
_HEADER = struct.Struct("=IIHHHHHHI")  # PageHeaderData
_LINE_POINTER = struct.Struct("=I")
_CHECKSUM_AT = 8
_LAYOUT_VERSION = 4
_SPECIAL = struct.pack("=I4x", 0x1717)  # SEQ_MAGIC
_FNV_PRIME = 16777619
_SEEDS = struct.unpack(
    ">32I",
    bytes.fromhex(
        "5B1F36E9 B8525960 02AB50AA 1DE66D2A 79FF467A 9BB9F8A3 217E7CD2 83E13D2C"
        "F8D4474F E39EB970 42C6AE16 993216FA 7B093B5D 98DAFF3C F718902A 0B1C9CDB"
        "E58F764B 187636BC 5D7B3BB1 E73DE7DE 92BEC979 CCA6C0B2 304A0979 85AA43D4"
        "783125BB 6CA8EAA2 E407EAC6 4B5CFC3E 9FBF8C76 15CA20BE F2CA9FD3 959BD756"
    ),
)
"""The first values of the 32 sums that make a page's checksum."""


def sequence_page(row: bytes, lsn: int) -> bytes:
    """Return the page with this row, as of the WAL record that ends at `lsn`. It always has a
    checksum, which a cluster without checksums ignores."""
    special = PAGE_SIZE - len(_SPECIAL)
    upper = special - len(row) - -len(row) % 8
    lower = _HEADER.size + _LINE_POINTER.size
    version = PAGE_SIZE | _LAYOUT_VERSION
    page = bytearray(PAGE_SIZE)
    _HEADER.pack_into(page, 0, *divmod(lsn, 1 << 32), 0, 0, lower, upper, special, version, 0)
    _LINE_POINTER.pack_into(page, _HEADER.size, _line_pointer(upper, len(row)))
    page[upper : upper + len(row)] = row
    page[special:] = _SPECIAL
    struct.pack_into("=H", page, _CHECKSUM_AT, _checksum_of_first_block(bytes(page)))
    return bytes(page)


def _line_pointer(offset: int, length: int) -> int:
    """The bit fields are the offset (15 bits), LP_NORMAL (2) and the length (15)."""
    low, high = (offset, length) if sys.byteorder == "little" else (length, offset)
    return low | 1 << 15 | high << 17


def _checksum_of_first_block(page: bytes) -> int:
    words = struct.unpack(f"={PAGE_SIZE // 4}I", page)
    folded = 0
    for column, seed in enumerate(_SEEDS):
        value = seed
        for word in (*words[column :: len(_SEEDS)], 0, 0):
            mixed = value ^ word
            value = (mixed * _FNV_PRIME ^ mixed >> 17) & 0xFFFFFFFF
        folded ^= value
    return folded % 65535 + 1
