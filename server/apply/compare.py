"""Whether a server already has a value. It may show it in another form: ``1h`` as 3600, ``b,a`` as a list."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

from ...framework.wire import parse_bool, parse_duration

_EMPTY: tuple[Any, ...] = (None, "", [], {}, 0, False)


def same(wanted: Any, shown: Any) -> bool:
    """Whether a server that shows ``shown`` was given ``wanted``, or something that means the same.

    If in doubt, it is not. Then it is written once more than needed, which the marks notice (see ``marks``).
    """
    if wanted == shown and isinstance(wanted, bool) == isinstance(shown, bool):
        return True
    if _is_empty(wanted) and _is_empty(shown):
        return True
    try:
        if isinstance(shown, bool):
            return parse_bool(wanted) is shown
        if isinstance(shown, int | float):
            return parse_duration(wanted) == shown
    except (ValueError, TypeError):
        return False
    if isinstance(shown, list):
        return _same_list(wanted, shown)
    if isinstance(shown, Mapping):
        return _same_map(wanted, shown)
    return isinstance(shown, str) and _same_text(wanted, shown)


def _is_empty(value: Any) -> bool:
    return any(value is each or (value == each and type(value) is type(each)) for each in _EMPTY) or value == "0s"


def _same_text(wanted: Any, shown: str) -> bool:
    if isinstance(wanted, bool):
        return str(wanted).lower() == shown.lower()
    if isinstance(wanted, dict | list):
        return False
    if str(wanted).replace("\r\n", "\n").strip() == shown.replace("\r\n", "\n").strip():
        return True
    if not shown[-1:].isalpha():  # it has no unit: 0123 and 123 are different names
        return False
    try:
        return parse_duration(wanted) == parse_duration(shown)
    except (ValueError, TypeError):
        return False


def _same_list(wanted: Any, shown: list[Any]) -> bool:
    if isinstance(wanted, str):
        try:
            wanted = json.loads(wanted) if wanted.startswith("[") else [each.strip() for each in wanted.split(",")]
        except ValueError:
            return False
    if not isinstance(wanted, list):
        wanted = [wanted]
    if len(wanted) == len(shown) and all(map(same, wanted, shown)):
        return True
    if not all(isinstance(each, str) for each in (*wanted, *shown)):
        return False
    # a list that the server has sorted is a set, unless it has statements
    return shown == sorted(shown) and sorted(set(wanted)) == shown and " " not in "".join(shown)


def _same_map(wanted: Any, shown: Mapping[str, Any]) -> bool:
    if isinstance(wanted, str):
        try:
            wanted = json.loads(wanted)
        except ValueError:
            return False
    if isinstance(wanted, list) and all(isinstance(each, str) and "=" in each for each in wanted):
        wanted = dict(each.split("=", 1) for each in wanted)
    return (
        isinstance(wanted, Mapping)
        and wanted.keys() == shown.keys()
        and all(same(value, shown[name]) for name, value in wanted.items())
    )
