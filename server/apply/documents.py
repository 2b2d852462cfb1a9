"""Parses the formats of declarative configuration files: HCL, YAML and JSON."""

import json
import re
from collections.abc import Callable, Iterator, Mapping
from decimal import Decimal
from typing import Any, NamedTuple, override

import yaml

from ...common.formats import hcl
from ...framework.formats import yamltext
from ..config.values import to_plain
from .entry import ConfigFilesError

_YAML_LINE_WIDTH = 110
_AMBIGUOUS_TAG = "!ambiguous"
_BOOLEAN_LOOKALIKES = ("True", "TRUE", "False", "FALSE")
_MISPLACED_NO_BREAK_SPACE = re.compile(r"[ -]*\xa0|[ -]*[^\s:]+: *\xa0|[^:\n]*\xa0 *(:|$)")
"""Matches a line or a scalar with a no-break space in its indentation, or before or after the colon of its key."""
_NO_BREAK_SPACE_ADVICE = "has a no-break space (U+00A0), which YAML reads as text. Replace it with a normal space"
_SCIENTIFIC_NOTATION = re.compile(r"-?[1-9]([eE]-?[0-9]|(\.[0-9]+)?[eE][-+][0-9]{1,3}|\.[0-9]+[eE][0-9])")


class DocumentItem(NamedTuple):
    """A top-level item of a document. See ``hcl.Item`` for ``labels``."""

    key: str
    value: Any
    line: int
    labels: tuple[str, ...] = ()


def _is_plain_number(text: str) -> bool:
    """Return whether a literal reads the same after its conversion to a number, or is clearly one, such as 1e6."""
    try:
        number = json.loads(text)
    except ValueError:
        return False
    is_same = text in (repr(number), f"{Decimal(repr(number)):f}")  # Python writes 0.00001 as 1e-05.
    return (is_same and -(1 << 63) <= number < 1 << 64) or bool(_SCIENTIFIC_NOTATION.fullmatch(text))


class Loader(yaml.CSafeLoader):
    """A YAML loader that resolves only JSON's scalars: numbers, true, false and null. Other scalars stay strings.

    YAML 1.1 would also convert the password ``0123`` to 83, ``12:30`` to 750, and ``no`` to false. For the same
    reason, ``48151e62``, ``2412.1980`` and ``TRUE`` stay strings, with a warning about the file ``name``.
    Raises ValueError or yaml.YAMLError for a misplaced no-break space, or a text that is unsafe to load.
    """

    yaml_implicit_resolvers: dict[Any, Any] = {}  # noqa: RUF012  # declared so in the base class

    def __init__(self, text: str, name: str = "", warn: Callable[[str], None] = lambda warning: None) -> None:
        yamltext.check(text)
        for event in yaml.parse(text, yaml.CSafeLoader) if "\xa0" in text else ():
            if isinstance(event, yaml.ScalarEvent) and not event.style and _MISPLACED_NO_BREAK_SPACE.match(event.value):
                mark: Any = event.start_mark
                raise ValueError(f"line {mark.line + 1} {_NO_BREAK_SPACE_ADVICE}, or quote the text")
        super().__init__(text)
        self._name, self._warn = name, warn

    @override
    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        tag: str = super().resolve(kind, value, implicit)
        if value in _BOOLEAN_LOOKALIKES and implicit[0]:
            return _AMBIGUOUS_TAG
        return _AMBIGUOUS_TAG if tag.endswith((":int", ":float")) and not _is_plain_number(value) else tag

    def construct_ambiguous(self, node: yaml.ScalarNode) -> str:
        kind, form = "number", "its shortest form, such as 19.9 for 19.90"
        if node.value in _BOOLEAN_LOOKALIKES:
            kind, form = "boolean", "true or false in lowercase"
        self._warn(  # The warning omits the value, because it may be a password.
            f"{self._name}:{node.start_mark.line + 1}: a value that looks like a {kind} is sent as text. For text, "
            f"quote it. For a {kind}, write {form}"
        )
        return str(node.value)

    @override
    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        """Construct a mapping with string keys. Duplicate keys are rejected, unless they come from a merge (``<<``)."""
        self.flatten_mapping(node)
        seen_keys: set[str] = set()
        for key in [key for key, _ in node.value if isinstance(key, yaml.ScalarNode)]:
            key.tag = "tag:yaml.org,2002:str"
            is_merged = not node.start_mark.index <= key.start_mark.index < node.end_mark.index
            if key.value in seen_keys and not is_merged:
                raise yaml.constructor.ConstructorError(None, None, f"duplicate key {key.value}", key.start_mark)
            seen_keys |= set() if is_merged else {key.value}
        mapping: dict[Any, Any] = super().construct_mapping(node, deep)
        return mapping


Loader.add_constructor(_AMBIGUOUS_TAG, Loader.construct_ambiguous)
for _kind, _form, _first in (
    ("int", "-?(0|[1-9][0-9]*)", "-0123456789"),
    ("float", r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?", "-0123456789"),
    ("bool", "true|false", "tf"),
    ("null", "null|~|", ["n", "~", ""]),
    ("merge", "<<", "<"),
):
    Loader.add_implicit_resolver(f"tag:yaml.org,2002:{_kind}", re.compile(f"^(?:{_form})$"), list(_first))


class Dumper(yaml.CSafeDumper):
    """A YAML dumper that quotes strings which ``Loader`` or other parsers would convert, and inlines simple lists."""

    yaml_implicit_resolvers: dict[Any, Any] = {  # noqa: RUF012  # as above
        first: [*yaml.SafeDumper.yaml_implicit_resolvers.get(first, ()), *Loader.yaml_implicit_resolvers.get(first, ())]
        for first in {*yaml.SafeDumper.yaml_implicit_resolvers, *Loader.yaml_implicit_resolvers}
    }

    @override
    def ignore_aliases(self, data: Any) -> bool:
        return True


def _represent_string(dumper: Dumper, text: str) -> yaml.Node:
    """Represent a string, as a literal block if it has several lines."""
    style = "|" if "\n" in text else '"' if _MISPLACED_NO_BREAK_SPACE.match(text) else None
    node: yaml.Node = dumper.represent_scalar("tag:yaml.org,2002:str", text, style)
    return node


def _represent_list(dumper: Dumper, values: list[Any]) -> yaml.Node:
    """Represent a list, in flow style if all its items are single-line scalars."""
    is_simple = all(not isinstance(value, dict | list) and "\n" not in str(value) for value in values)
    node: yaml.Node = dumper.represent_sequence("tag:yaml.org,2002:seq", values, flow_style=is_simple)
    return node


Dumper.add_representer(str, _represent_string)
Dumper.add_multi_representer(float, Dumper.represent_float)  # The CLI reads numbers as a subclass.
Dumper.add_representer(list, _represent_list)


def as_yaml(objects: Mapping[str, Any]) -> str:
    """Serialize ``objects``, keyed by API path, as YAML."""
    text: str = yaml.dump(objects, Dumper=Dumper, sort_keys=False, allow_unicode=True, width=_YAML_LINE_WIDTH)
    return text


def parse(name: str, text: str, warn: Callable[[str], None] = lambda warning: None) -> Iterator[DocumentItem]:
    """Yield the top-level items of a document, whose format is detected from its file ``name`` and its content.

    Raises ConfigFilesError if the document is invalid.
    """

    def check_number(literal: str, line: int = 0) -> None:
        if not _is_plain_number(literal):  # the warning omits it, because it may be a password
            location = f"{name}:{line}" if line else name
            warn(f"{location}: a number is not stored as it is written; if it is a password or other text, quote it")

    def parse_float(literal: str) -> float:
        check_number(literal)
        return float(literal)

    try:
        if name.lower().endswith(".hcl"):
            for item in hcl.parse(text, check_number).items:
                yield DocumentItem(item.key, to_plain(item.value), item.line, item.labels)
        elif hcl.is_json(text):
            for key, value in json.loads(text, parse_float=parse_float).items():
                yield DocumentItem(key, value, 1)
        else:
            yield from _parse_yaml(name, text, warn)
    except hcl.HclError as error:
        raise ConfigFilesError(f"{name}:{error.line}: {error.message}") from None
    except yaml.MarkedYAMLError as error:
        line = f":{error.problem_mark.line + 1}" if error.problem_mark else ""
        raise ConfigFilesError(f"{name}{line}: {error.problem or error}{whitespace_advice(text, error)}") from None
    except RecursionError:
        raise ConfigFilesError(f"{name}: the document is nested too deeply") from None
    except (ValueError, yaml.YAMLError, TypeError) as error:
        raise ConfigFilesError(f"{name}: {error}") from None


def whitespace_advice(text: str, error: Exception) -> str:
    """Return a suffix for a YAML error that names an invisible character which may have caused it, or else ""."""
    if not isinstance(error, yaml.scanner.ScannerError | yaml.parser.ParserError) or not error.problem_mark:
        return ""
    lines = text.splitlines()[: error.problem_mark.line + 1]
    if lines and re.match(r"[ -]*\t", lines[-1]):
        return f". Line {len(lines)} is indented with a tab. Replace it with spaces"
    # The parser reads on after a no-break space, and often fails only on a later line.
    for number, line in enumerate(lines, 1):
        if _MISPLACED_NO_BREAK_SPACE.match(line):
            return f". Line {number} {_NO_BREAK_SPACE_ADVICE}"
    return ""


def _parse_yaml(name: str, text: str, warn: Callable[[str], None]) -> Iterator[DocumentItem]:
    loader = Loader(text, name, warn)
    try:
        while loader.check_node():
            document = loader.get_node()
            if isinstance(document, yaml.ScalarNode) and not document.value:
                continue  # nothing but comments
            if not isinstance(document, yaml.MappingNode):
                raise ValueError("the document must be a mapping from API paths to the fields of each object")
            loader.flatten_mapping(document)
            for key, node in document.value:
                value = loader.construct_object(node, deep=True)
                json.dumps(value)  # raises TypeError for what no request can contain, such as !!binary
                yield DocumentItem(str(key.value), value, key.start_mark.line + 1)
    finally:
        loader.dispose()
