"""Turns pydantic's errors into messages: the key, what was found, and what was expected."""

from typing import Any

from pydantic import BaseModel

from pgregent.config.misspelt_keys import suggest_key
from pgregent.config.patroni_keys import UNSUPPORTED_KEYS
from pgregent.config.schema import ANY_OTHER
from pgregent.config.sections.base import all_keys
from pgregent.config.yaml_document import Document, Finding, Keys, display_value, dotted


def describe_error(document: Document, error: Any, model: type[BaseModel], section: str) -> Finding:
    """Describe one of pydantic's errors about `model`, which is at `section` of the schema."""
    loc: Keys = tuple(part for part in error["loc"] if part not in ("[key]", ANY_OTHER))
    context: dict[str, Any] = error.get("ctx", {})
    code = "invalid_value"
    match error["type"]:
        case "across_keys":
            loc = (*loc, *context["keys"])
            found = document.at(loc)
            text = f"expected {context['expected']}"
            text = text if found is None else f"found {display_value(loc, found)}, {text}"
        case "missing":
            info = all_keys(model).get(loc)
            text = f"missing, expected {(info and info.description) or 'a value'}"
            code = "missing_key"
        case "extra_forbidden":
            text, code = describe_unknown_key(model, section, loc)
        case "value_error":
            text = f"found {display_value(loc, error['input'])}, expected {context['error']}"
        case "model_type" | "dict_type" | "mapping_type":
            text = f"found {display_value(loc, error['input'])}, expected a mapping of keys"
        case kind if kind == "invalid_key" or (kind == "string_type" and "[key]" in error["loc"]):
            text = "this key is not a string: put it in quotes"
        case "string_type":
            text = f"found {display_value(loc, error['input'])}, expected a name (put it in quotes)"
        case _:
            text = f"found {display_value(loc, error['input'])}: {error['msg']}"
    return document.finding(loc, text, code)


def describe_unknown_key(model: type[BaseModel], section: str, loc: Keys) -> tuple[str, str]:
    """Return message and code for the key at `loc`, which the schema `model` does not accept."""
    path: Keys = (*filter(None, section.split(".")), *loc)
    if instead := UNSUPPORTED_KEYS.get(path):
        return f"not supported yet (a key of Patroni's): {instead}", "unsupported_key"
    if loc in all_keys(model):
        return "this key is also set under its current name: remove one of the two", "duplicate_key"
    known = suggest_key(path, guess=True)
    if known is None:
        return "unknown key", "unknown_key"
    name = dotted(known[-1:] if known[:-1] == path[:-1] else known)
    return f'unknown key; did you mean "{name}"?', "unknown_key"
