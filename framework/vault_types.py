"""Finds the parameter values that Caveau converts and Vault rejects, for a dev server's log (see ``leniency``).

A check takes a raw value, and returns the rest of a sentence that begins with the field's name, or "" if Vault accepts
the value. It need not recognize what both servers reject. By default, a field is checked by its type.
``Field(vault_check=...)`` replaces that.
"""

import contextlib
import json
import re
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any

from .leniency import MISSING_ROUTE, is_compared_with_vault, vault_would_reject
from .params import Params, Spec
from .routes import Route
from .wire import COMMA_STRINGS, PAIRS, Wire

Check = Callable[[Any], str]

_INTEGER = re.compile(r"[+-]?(0[xX][0-9a-fA-F]+|0[0-7]*|[1-9][0-9]*)|")  # Go reads a leading zero as octal
_BARE_NUMBER = re.compile(r"[-+0-9.eE]+")
_WHOLE_NUMBER = re.compile(r"[+-]?[0-9]+")
_METADATA_KEY = re.compile(r"(?!vault-)[A-Za-z0-9=/+_-]+")
_PEM_BLOCK = re.compile(r"^-----BEGIN [^-\n]*-----[ \t\r]*\n(?:(?!-----).*\n)*-----END [^-\n]*-----[ \t\r]*$", re.M)
_PEM_FIELDS = frozenset({"certificate", "csr", "kubernetes_ca_cert", "pem_bundle", "private_key", "public_key"})
_BASE64_LINES = re.compile(r"[A-Za-z0-9+/=\r\n]+")
_STORED_NAMES = ("keys/", "policies/", "policy/", "role/", "roles/", "users/", "{path")
"""The beginnings of routes whose name Vault uses as a storage key, in which it rejects two dots."""
_MAX_CHECKED_BODY_BYTES = 1 << 20  # the second parse blocks the event loop


def compare_request(
    route: Route, captures: Mapping[str, str], body: Mapping[str, Any], *, is_subrequest: bool = False
) -> None:
    """Record whether Vault lacks the route, or cannot convert a value. The server itself composes a subrequest."""
    if is_subrequest or not is_compared_with_vault():
        return
    if route.not_in_vault:
        vault_would_reject(f"{MISSING_ROUTE} {route.op} {route.openapi_paths()[-1]}")
        return
    if route.op == "update" and route.template.startswith(_STORED_NAMES) and ".." in "/".join(captures.values()):
        vault_would_reject("a name must not contain ..")
    check_values(route.params, body, captures)


def check_values(params: type[Params], body: Mapping[str, Any], captures: Collection[str] = ()) -> None:
    """Call ``vault_would_reject`` for each field of ``body`` with a problem. The path overrides ``captures``."""
    if not is_compared_with_vault():
        return
    for spec in params.specs.values():
        for key in spec.keys:
            if key in body and spec.name not in captures and not spec.field.path:
                problem = _field_problem(spec, key, body)
                vault_would_reject(f"{key} {problem}", when=bool(problem))


def _field_problem(spec: Spec, key: str, body: Mapping[str, Any]) -> str:
    raw = body[key]
    default_check = pem_problem if key in _PEM_FIELDS else partial(type_problem, spec.wire)
    try:
        if raw is not None and spec.is_overridden(key, body):
            spec.wire.parse(raw)  # Vault also validates an older name that has no effect
        return (spec.field.vault_check or default_check)(raw)
    except TypeError, ValueError, OverflowError:
        return "is invalid"


def check_json(body: bytes) -> None:
    """Call ``vault_would_reject`` if an object in a valid JSON body has the same key twice."""

    def check_object(pairs: list[tuple[str, Any]]) -> None:
        vault_would_reject("a JSON object has the same key twice", when=len(dict(pairs)) < len(pairs))

    if is_compared_with_vault() and len(body) <= _MAX_CHECKED_BODY_BYTES:
        with contextlib.suppress(ValueError, RecursionError):
            json.loads(body, object_pairs_hook=check_object)


def type_problem(wire: Wire, raw: Any) -> str:
    """Check a value for the type that ``wire`` declares in the OpenAPI document."""
    if raw is None:
        return ""
    if wire.is_duration or wire.schema.get("format") == "duration":
        return duration_problem(raw)
    match wire.schema.get("type"), raw:
        case "integer", _:
            return integer_problem(raw)
        case "number", _:
            return padding_problem(raw)
        case "boolean", int() | float() if isinstance(raw, float) or raw not in (0, 1):
            return "must be a boolean, 0 or 1"
        case "string", dict() | list():
            return "must be a string"
        case "object", _ if wire.name == "map":
            return object_problem(raw)
        case "object", str() if "=" not in raw:
            return "must be an object or key=value, and not JSON text or an empty string"
        case "array", _ if wire.schema["items"].get("type") == "integer":
            items = raw if isinstance(raw, list) else raw.split(",") if isinstance(raw, str) and raw else [raw]
            return next(filter(None, map(integer_problem, items)), "")
    return ""


def duration_problem(raw: Any) -> str:
    text = str(raw)
    if isinstance(raw, float) or (_BARE_NUMBER.fullmatch(text) and not _WHOLE_NUMBER.fullmatch(text)):
        return "must be whole seconds or have a unit, and not be a float"
    if "d" in text and not _WHOLE_NUMBER.fullmatch(text.strip().removesuffix("d")):
        return "must not combine days with a fraction or another unit"
    return padding_problem(raw)


def integer_problem(raw: Any) -> str:
    is_valid = _INTEGER.fullmatch(raw) if isinstance(raw, str) else not isinstance(raw, float)
    return "" if is_valid else "must be an integer, without a decimal point, white space or leading zeros"


def json_integer_problem(raw: Any) -> str:
    """Check an integer for one of the seal's routes, on which Vault converts nothing."""
    return "" if raw is None or type(raw) is int else "must be a JSON integer"


def object_problem(raw: Any) -> str:
    """Check a map for which Vault does not accept ``key=value``."""
    items = raw if isinstance(raw, list) else [raw]
    return "must be an object, and not text" if any(isinstance(item, str) for item in items) else ""


def padding_problem(raw: Any) -> str:
    return "must not begin or end with white space" if isinstance(raw, str) and raw != raw.strip() else ""


def line_end_problem(raw: Any) -> str:
    """Check a password that Vault would send to another system with its line end."""
    return "must not end with a line break" if str(raw).endswith(("\r", "\n")) else ""


def empty_problem(raw: Any) -> str:
    return "must be omitted instead of empty or null" if raw in (None, "") else ""


def empty_item_problem(raw: Any) -> str:
    items = raw.split(",") if isinstance(raw, str) and raw else raw if isinstance(raw, list) else []
    return "must not have an empty item" if any(not str(item).strip() for item in items) else ""


def cidr_problem(raw: Any) -> str:
    """Check a list of CIDR blocks for which Vault does not accept single addresses."""
    items = raw.split(",") if isinstance(raw, str) else raw if isinstance(raw, list) else []
    return "needs a prefix length, such as /32" if any(item and "/" not in str(item) for item in items) else ""


def pem_problem(raw: Any) -> str:
    is_malformed = isinstance(raw, str) and "-----BEGIN" in raw and not _PEM_BLOCK.search(raw)
    return "must be PEM with -----BEGIN and -----END on lines of their own, without indentation" if is_malformed else ""


def pem_list_problem(raw: Any) -> str:
    """Check a list of PEM texts. Vault strips the white space around each item."""
    return next(filter(None, map(pem_problem, COMMA_STRINGS.parse(raw or ""))), "")


def pem_bundle_problem(raw: Any) -> str:
    """Check a text that Vault reads to its end, so that nothing may follow the last block."""
    has_rest = isinstance(raw, str) and _PEM_BLOCK.split(raw)[-1].strip()
    return pem_problem(raw) or ("must end with the -----END line of a PEM block" if has_rest else "")


def ssh_public_key_problem(raw: Any) -> str:
    """Check a line of a ``.pub`` file. Vault decodes its second word, or its only one."""
    if not raw or _BASE64_LINES.fullmatch(str(raw).split(" ", 2)[:2][-1]):
        return ""
    return "must be a single key, without quotes or additional white space"


def serial_problem(raw: Any) -> str:
    """Check the serial number of a certificate."""
    lacks_separators = isinstance(raw, str) and len(raw) > 2 and raw.isalnum()
    return "needs : or - between the bytes" if lacks_separators else padding_problem(raw)


def metadata_problem(raw: Any) -> str:
    """Check the metadata of an entity or a group."""
    if all(map(_METADATA_KEY.fullmatch, _pairs(raw))):
        return type_problem(PAIRS, raw)
    return "may only have keys of letters, digits and =/+_- that do not begin with vault-"


def custom_metadata_problem(raw: Any) -> str:
    """Check the metadata of an alias."""
    if all(value and value.isprintable() for value in _pairs(raw).values()):
        return type_problem(PAIRS, raw)
    return "must have values that are printable and not empty"


def _pairs(raw: Any) -> dict[str, str]:
    """Parse a map of strings as Vault does, which keeps the white space in ``key=value``."""
    if isinstance(raw, str) and "=" in raw and not raw.lstrip().startswith("{"):
        key, _, value = raw.partition("=")
        return {key: value}
    pairs: dict[str, str] = PAIRS.parse(raw or {})
    return pairs


def no_problem(raw: Any) -> str:
    """For a field that Vault ignores, or for which it accepts whatever Caveau does."""
    return ""


def lacks(*values: str) -> Check:
    """Return a check for choices that the community edition lacks. They are constants, so the log may name them."""
    return lambda raw: f"{raw} is not in the community edition" if raw in values else ""
