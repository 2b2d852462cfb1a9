"""Safe YAML loading, with limits on parse time and on expansion, because a short text can make either huge."""

from __future__ import annotations

from typing import Any

import yaml
from yaml import CSafeLoader

from . import jsontext

_MAX_LENGTH = 1 << 16
_MAX_DEPTH = 100  # the parser recurses for each level
_MAX_VALUES = 20_000
_MAX_NUMBER_LENGTH = 64  # parsing "1:1:1:..." takes quadratic time
_MAX_ALIASED_VALUES = 200_000  # values that the aliases in a file may expand to
_CHARS_PER_VALUE = 50  # a string counts as one more value per this many characters


def loads(text: str) -> Any:
    """Return the value of the first document in a text. JSON is YAML, too. Call this in a thread: 10,000 characters
    take 10 ms. Raises ValueError."""
    if len(text) > _MAX_LENGTH:
        raise ValueError(f"it has more than {_MAX_LENGTH:,} characters")
    if text.lstrip().startswith("{"):
        try:
            return jsontext.loads(text.encode())  # much faster
        except ValueError:
            pass
    try:
        check(text, _MAX_VALUES, first=True)
        loader = CSafeLoader(text)
        try:
            node = loader.get_node() if loader.check_node() else None
            if node is None:
                return None
            _check_size(node)
            return loader.construct_document(node)
        finally:
            loader.dispose()
    except (yaml.YAMLError, RecursionError, ArithmeticError, LookupError, AttributeError, TypeError) as error:
        # the last ones are for values that do not fit their tags, such as "!!bool x"
        mark, problem = getattr(error, "problem_mark", None), getattr(error, "problem", None) or "it is not YAML"
        raise ValueError(f"{problem} in line {mark.line + 1}" if mark else str(problem)) from None


def check(text: str, max_values: int = _MAX_ALIASED_VALUES, *, first: bool = False, loader: Any = CSafeLoader) -> None:
    """Reject YAML that could crash the process or exhaust its memory, by raising yaml.YAMLError.

    That means deep nesting, or aliases that expand to more than ``max_values`` values. Call this before loading any
    YAML, with the ``loader`` that will load it. With ``first``, only the first document is checked.
    """
    sizes: dict[str | None, int] = {}  # what each anchor stands for, with all aliases in it replaced
    open_collections: list[tuple[str | None, int]] = []  # the anchor and starting size of each
    size = repeated = 0
    for event in yaml.parse(text, loader):
        if isinstance(event, yaml.ScalarEvent):
            size += 1 + len(event.value) // _CHARS_PER_VALUE
            if event.anchor:
                sizes[event.anchor] = 1 + len(event.value) // _CHARS_PER_VALUE
        elif isinstance(event, yaml.CollectionStartEvent):
            open_collections.append((event.anchor, size))
            size += 1
            if event.anchor:
                sizes[event.anchor] = max_values + 1  # a self-referencing alias expands forever
            if len(open_collections) > _MAX_DEPTH:
                raise _limit_error(f"it has more than {_MAX_DEPTH} levels", event)
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, before = open_collections.pop()
            if anchor:
                sizes[anchor] = size - before
        elif isinstance(event, yaml.AliasEvent):
            size += sizes.get(event.anchor, 0)
            repeated += sizes.get(event.anchor, 0)
            if repeated > max_values:
                raise _limit_error(f"with its aliases, it has more than {max_values:,} values", event)
        elif first and isinstance(event, yaml.DocumentEndEvent):
            break


def _limit_error(problem: str, event: Any) -> Exception:
    return yaml.MarkedYAMLError(problem=problem, problem_mark=event.start_mark)


def _check_size(root: Any) -> None:
    """Raise ValueError if there are too many values, once each alias is replaced by what it stands for."""
    remaining, nodes = _MAX_VALUES, [root]
    while nodes:
        node = nodes.pop()
        value = node.value
        if isinstance(value, str):
            if len(value) > _MAX_NUMBER_LENGTH and not node.tag.endswith(":str"):
                raise ValueError("it has a number that is too long")
        else:  # a sequence, or the pairs of a mapping
            remaining -= len(value)
            if remaining < 0:
                raise ValueError(f"it has more than {_MAX_VALUES:,} values")
            for child in value:
                nodes += child if isinstance(child, tuple) else (child,)
