"""The changes of PostgreSQL itself after which stored text is read differently. It uses no I/O.

No collation version shows them. Each entry was seen by comparing real servers, because the release
notes leave some out; tests/postgres/collations/test_release_changes.py repeats that comparison.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

from pgregent.postgres.collations.model import BUILTIN, ICU, LIBC, Definition
from pgregent.postgres.programs.installation import Version


@dataclass(frozen=True, slots=True, kw_only=True)
class Locale:
    """What decides a function's result, besides its arguments."""

    default: Definition
    """The database's default collation."""
    ctype: str
    """The database's LC_CTYPE, which it has with every provider."""
    builtin: str
    """The locale of the collation with which the function is called, if its provider is builtin."""
    encoding: str
    is_multibyte: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseChange:
    since: Version
    what: str
    functions: str
    """A regular expression for the C names of the functions whose results change. They include
    those of operator classes and of dictionaries. A stemmer's name is followed by its language."""
    applies: Callable[[Locale], bool] = lambda _: True

    def concerns(self, function: str, locale: Locale) -> bool:
        return re.fullmatch(self.functions, function) is not None and self.applies(locale)


def _is_c(locale: str) -> bool:
    return locale in ("C", "POSIX")


def _is_turkic(locale: str) -> bool:
    """Whether the locale is of a language in which the lower case of I is not i."""
    return re.match(r"(tr|az|crh|ku|tt)(?![a-z])", locale) is not None


def _has_unicode_default(locale: Locale) -> bool:
    return locale.default.provider == BUILTIN and not _is_c(locale.default.locale)


def _is_called_with_unicode(locale: Locale) -> bool:
    return bool(locale.builtin) and not _is_c(locale.builtin)


def _in_utf8(locale: Locale) -> bool:
    return locale.encoding == "UTF8"


def _parses_unicode(locale: Locale) -> bool:
    """Whether the text search parser classifies Unicode characters. With LC_CTYPE=C, it takes
    everything outside ASCII for a letter."""
    return _in_utf8(locale) and not _is_c(locale.ctype)


def _provider_classifies_otherwise(locale: Locale) -> bool:
    """Whether the default provider and LC_CTYPE can disagree about what a letter is."""
    default = locale.default
    is_c_alone = default.provider == BUILTIN and _is_c(default.locale) and _is_c(locale.ctype)
    return default.provider != LIBC and not is_c_alone


def _provider_lowers_otherwise(locale: Locale) -> bool:
    """Whether the default provider and LC_CTYPE can disagree about a letter's lower case."""
    if _has_unicode_default(locale):
        return _is_c(locale.ctype) or _is_turkic(locale.ctype)
    return _provider_classifies_otherwise(locale)


def _provider_lowers_letters_otherwise(locale: Locale) -> bool:
    """The same, for the letters of LC_CTYPE only. Those of C are in ASCII."""
    if _is_c(locale.ctype):
        return _is_turkic(locale.default.locale) and locale.default.provider == ICU
    return _provider_lowers_otherwise(locale)


def _folds_labels_otherwise(locale: Locale) -> bool:
    """Whether the default provider folds letters otherwise than LC_CTYPE lowers single bytes."""
    default = locale.default
    if _is_c(locale.ctype):
        return _provider_lowers_letters_otherwise(locale)
    if default.provider == LIBC:
        return locale.is_multibyte
    if _is_c(default.locale):
        return _is_turkic(locale.ctype) or not locale.is_multibyte
    return True


def _stemmers(languages: str) -> str:
    return f"dsnowball_lexize ({languages})|ts_lexize"


_TEXT_SEARCH = (
    "((jsonb?_(string_)?)?to_tsvector|(plain|phrase|websearch_)?to_tsquery|ts_headline)(_byid.*)?"
)
_TRIGRAMS = "gin_extract_(value_)?trgm|gtrgm_compress|show_trgm|(strict_)?(word_)?similarity.*"
_UNACCENT = "unaccent_(dict|lexize)"
_NORMALIZATION = "unicode_(normalize_func|is_normalized|assigned|version)"
_LOWER_CASE = "lower|initcap|(text|name)icn?like"
_CASE_AND_CLASSES = f"{_LOWER_CASE}|upper|casefold|(text|name)(ic)?regex.*|regexp_.*"
_CITEXT = "citext_.*"


def _unicode_update(since: Version, unicode: int) -> tuple[ReleaseChange, ...]:
    what = f"the update to Unicode {unicode}"
    return (
        ReleaseChange(since=since, what=what, functions=_NORMALIZATION, applies=_in_utf8),
        ReleaseChange(
            since=since,
            what=what,
            functions=_CASE_AND_CLASSES,
            applies=_is_called_with_unicode,
        ),
        ReleaseChange(
            since=since,
            what=what,
            functions=_CITEXT,
            applies=_has_unicode_default,
        ),
    )


_15, _16, _17, _18, _19 = (Version(major=major, minor=0) for major in range(15, 20))

CHANGES = (
    *_unicode_update(_15, 14),
    ReleaseChange(since=_15, what="new rules of unaccent", functions=_UNACCENT, applies=_in_utf8),
    *_unicode_update(_16, 15),
    ReleaseChange(
        since=_16,
        what="soft hyphens and zero-width characters no longer end a word",
        functions=_TEXT_SEARCH,
        applies=_parses_unicode,
    ),
    # Unicode 15.1, in PostgreSQL 17, has added only ideographs and symbols.
    ReleaseChange(since=_17, what="new rules of unaccent", functions=_UNACCENT),
    *_unicode_update(_18, 16),
    ReleaseChange(since=_18, what="new rules of unaccent", functions=_UNACCENT),
    ReleaseChange(
        since=_18,
        what="new stemmers",
        functions=_stemmers("english|german|greek|italian|romanian|swedish"),
    ),
    ReleaseChange(
        since=_18,
        what="the default collation converts case, instead of LC_CTYPE",
        functions=_TEXT_SEARCH,
        applies=_provider_lowers_otherwise,
    ),
    ReleaseChange(
        since=_18,
        what="the default collation converts case, instead of LC_CTYPE",
        functions=_TRIGRAMS,
        applies=_provider_lowers_letters_otherwise,
    ),
    # The release note asks for all access methods, but only GiST stores hashes of folded labels.
    ReleaseChange(
        since=Version(major=18, minor=2),
        what="ltree folds case with the default collation",
        functions="_?ltree_compress",
        applies=_folds_labels_otherwise,
    ),
    ReleaseChange(
        since=Version(major=18, minor=6),
        what="a corrected lower case of the Greek sigma",
        functions=_LOWER_CASE,
        applies=lambda locale: locale.builtin == "PG_UNICODE_FAST",
    ),
    ReleaseChange(
        since=Version(major=18, minor=6),
        what="a corrected lower case of the Greek sigma",
        functions=f"{_CITEXT}|{_TEXT_SEARCH}|{_TRIGRAMS}",
        applies=lambda locale: locale.default.locale == "PG_UNICODE_FAST",
    ),
    *_unicode_update(_19, 17),
    ReleaseChange(since=_19, what="new rules of unaccent", functions=_UNACCENT, applies=_in_utf8),
    ReleaseChange(
        since=_19,
        what="new stemmers",
        functions=_stemmers(
            "dutch|english|french|german|greek|lithuanian|norwegian|spanish|swedish"
        ),
    ),
    ReleaseChange(
        since=_19,
        what="the default collation tells what a letter is, instead of LC_CTYPE",
        functions=f"{_TEXT_SEARCH}|{_TRIGRAMS}",
        applies=_provider_classifies_otherwise,
    ),
    ReleaseChange(
        since=_19,
        what="dmetaphone converts case with the collation",
        functions="dmetaphone(_alt)?",
        applies=lambda locale: not _is_c(locale.ctype) or locale.default.provider != LIBC,
    ),
)


def between(old: Version, new: Version) -> list[ReleaseChange]:
    """Return the changes that only one of the two versions has."""
    return [one for one in CHANGES if (old < one.since) != (new < one.since)]
