"""The template functions by name, except those that read secrets and files (``agent/sources.py``)."""

from __future__ import annotations

from . import (
    consul_collections,
    consul_numbers,
    consul_strings,
    go_builtins,
    serialization,
    sprig_collections,
    sprig_dates,
    sprig_encoding,
    sprig_numbers,
    sprig_paths,
    sprig_strings,
)
from .values import FunctionTable

_SPRIG_MUST_VARIANTS = (
    "append", "chunk", "compact", "deepCopy", "first", "fromJson", "has", "initial", "last", "prepend", "push",
    "regexFind", "regexFindAll", "regexMatch", "regexReplaceAll", "regexReplaceAllLiteral", "regexSplit", "rest",
    "reverse", "slice", "toJson", "toPrettyJson", "toRawJson", "uniq", "without",
)  # fmt: skip
"""Sprig functions that have a second name with the prefix ``must``, such as ``mustAppend``."""

_SPRIG_FUNCTIONS = (
    sprig_collections.FUNCTIONS | sprig_dates.FUNCTIONS | sprig_encoding.FUNCTIONS | sprig_numbers.FUNCTIONS
    | sprig_paths.FUNCTIONS | sprig_strings.FUNCTIONS
)  # fmt: skip

FUNCTIONS: FunctionTable = {
    **go_builtins.FUNCTIONS,
    **consul_collections.FUNCTIONS,
    **consul_numbers.FUNCTIONS,
    **consul_strings.FUNCTIONS,
    **serialization.FUNCTIONS,
    **{f"sprig_{name}": function for name, function in _SPRIG_FUNCTIONS.items()},
    **{f"sprig_must{name[0].upper()}{name[1:]}": _SPRIG_FUNCTIONS[name] for name in _SPRIG_MUST_VARIANTS},
}

_CONSUL_AND_NOMAD_FUNCTIONS = (
    "datacenters", "key", "keyExists", "keyOrDefault", "ls", "safeLs", "node", "nodes", "service", "connect",
    "services", "tree", "safeTree", "caRoots", "caLeaf", "byKey", "byTag", "byMeta", "explode", "nomadServices",
    "nomadService", "nomadVarList", "nomadVarListSafe", "nomadVar", "nomadVarExists",
)  # fmt: skip
_UNIMPLEMENTED_FUNCTIONS = ("call", "js", "spew_dump", "spew_printf", "spew_sdump", "spew_sprintf", "sockaddr")

UNSUPPORTED_FUNCTIONS = {
    **dict.fromkeys(
        _CONSUL_AND_NOMAD_FUNCTIONS, "it reads from Consul or Nomad, and this agent only reads from the server"
    ),
    **dict.fromkeys(_UNIMPLEMENTED_FUNCTIONS, "it is not supported"),
    "plugin": "templates cannot run external commands",
}
"""Functions of Vault Agent that do not exist here, with the reason that the error message gives."""
