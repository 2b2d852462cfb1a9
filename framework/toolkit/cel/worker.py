"""The worker process that evaluates CEL programs for ``Evaluator``. This file must not import Caveau.

Tasks and results are length-prefixed MessagePack messages. A task that exceeds its CPU or memory limit terminates the
process.
"""

import base64
import importlib.util
import json
import re
import resource
import select
import signal
import sys
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from typing import Any

import msgpack
from cel_expr_python import cel
from cel_expr_python.ext import ext_bindings, ext_encoders, ext_lists, ext_math, ext_optional, ext_strings
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, timestamp_pb2
from google.protobuf.message import Message

_CPU_LIMIT_SECONDS = 1.0  # per task
_ADDRESS_SPACE_BYTES = 1 << 30  # the libraries use a quarter of this
_MAX_RESULT_BYTES = 1 << 20
_IDLE_SECONDS = 60
_EXTENSIONS = [
    ext_bindings.ExtBindings(), ext_encoders.ExtEncoders(), ext_lists.ExtLists(), ext_math.ExtMath(),
    ext_optional.ExtOptional(), ext_strings.ExtStrings(),
]  # fmt: skip
_STATUS = re.compile(r"^[A-Z_]+: (?:ERROR: )?| \[[A-Z_]+\]$")
"""The status text that the library adds to its error messages."""
_PROBLEM = re.compile(r"<input>:\d+:\d+: (.*)")
_CONDITIONAL = "no matching overload for '_?_:_' applied to '(bool, "
"""The message about ``CONDITION ? A : B`` with values of different types, which OpenBao allows."""
_TOKEN = re.compile(
    r"""(?s)//[^\n]*|[rR]("{3}|'{3}|"|').*?\1|("{3}|'{3}|"|')(?:\\.|.)*?\2|,"""
    r"|(?P<open>(?P<call>\bregex\s*\.\s*replace\s*\()|[(\[{])|(?P<close>[)\]}])"
)
"""Comments, strings, commas and brackets."""
_TYPES = {"string": 9, "bytes": 12, "int": 3, "uint": 4, "bool": 8}
"""Field type numbers in Protocol Buffers descriptors."""
_ENUM, _MESSAGE = 14, 11


def main() -> None:
    """Serve tasks from standard input until it closes or stays idle."""
    if sys.platform != "darwin":  # macOS rejects this limit, so only CPU time is limited there
        resource.setrlimit(resource.RLIMIT_AS, (_ADDRESS_SPACE_BYTES, _ADDRESS_SPACE_BYTES))
    source, target = sys.stdin.buffer, sys.stdout.buffer
    while select.select([source], [], [], _IDLE_SECONDS)[0] and (size := source.read(4)):
        task = msgpack.unpackb(source.read(int.from_bytes(size)))
        signal.setitimer(signal.ITIMER_PROF, _CPU_LIMIT_SECONDS)  # SIGPROF terminates the process
        result = msgpack.packb(_run(task))
        if len(result) > _MAX_RESULT_BYTES:
            result = msgpack.packb({"error": f"its result has more than {_MAX_RESULT_BYTES >> 20} MiB"})
        signal.setitimer(signal.ITIMER_PROF, 0)
        target.write(len(result).to_bytes(4) + result)
        target.flush()


def _run(task: Mapping[str, Any]) -> dict[str, Any]:
    """Evaluate the program of a task, or only check it if it has no ``inputs``."""
    schema, names = json.dumps(task["schema"]), tuple(task["names"])
    source = _with_variables(task["expression"], task["variables"])
    try:
        if "inputs" not in task:
            declared = (*names, *(name for name, _ in task["variables"]))
            parts = [*(text for _, text in task["variables"]), task["expression"]]
            for text in parts:
                _compile(schema, declared, text)  # first each part, for better messages
            _compile(schema, names, source)
            for argument in (argument for text in parts if task["is_new"] for argument in _pattern_arguments(text)):
                _check_pattern(_environment(schema, names), _with_variables(argument, task["variables"]))
            return {"value": None}
        inputs = {**_convert_input(task["inputs"]), "now": datetime.fromtimestamp(task["now"], UTC)}
        result = _compile(schema, names, source).eval(data=inputs)
        if result.type() == cel.Type.ERROR:
            raise RuntimeError(result.value())
        value = result.plain_value()
    except MemoryError:
        return {"error": "it needs too much memory"}
    except Exception as error:  # any exception from the libraries is reported as an error in the program
        return {"error": _STATUS.sub("", str(error))}
    if isinstance(value, Message):
        fields = json_format.MessageToDict(value, preserving_proto_field_name=True, use_integers_for_enums=True)
        return {"message": value.DESCRIPTOR.name, "value": fields}
    return {"value": value if isinstance(value, str | bool) else None}


def _with_variables(source: str, variables: list[list[str]]) -> str:
    for name, text in reversed(variables):
        source = f"cel.bind({name}, dyn({text}\n), {source}\n)"
    return source


def _pattern_arguments(text: str) -> Iterator[str]:
    """Yield the second argument of each ``regex.replace`` in a valid expression. The library has no syntax tree."""
    brackets: list[list[int]] = []  # for each open bracket of such a call, where its arguments start
    for token in _TOKEN.finditer(text):
        if token["open"]:
            brackets.append([token.end()] if token["call"] else [])
        elif token["close"]:
            brackets.pop()
        elif token[0] == "," and brackets and (starts := brackets[-1]):
            starts.append(token.end())
            if len(starts) == 3:
                yield text[starts[1] : token.start()]


def _check_pattern(environment: Any, source: str) -> None:
    """Raise ValueError if ``source`` evaluates to a pattern that RE2 rejects, without depending on a request."""
    result = environment.compile(source, disable_check=True).eval(data={})
    if result.type() == cel.Type.STRING:
        try:
            _regex_module().Regex(result.plain_value())
        except ValueError as error:
            raise ValueError(f"the pattern {result.plain_value()[:64]!r} of regex.replace: {error}") from None


def _convert_input(value: Any) -> Any:
    """Convert an input for the library, which truncates strings and bytes at a NUL byte.

    Bytes become a bytearray, which is not truncated. Raises RuntimeError for a string with a NUL byte.
    """
    if isinstance(value, dict):
        return {_convert_input(name): _convert_input(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_convert_input(item) for item in value]
    if isinstance(value, str) and "\0" in value:
        raise RuntimeError("a string in the request contains a zero byte")
    return bytearray(value) if isinstance(value, bytes) else value


@lru_cache(256)
def _compile(schema: str, names: tuple[str, ...], text: str) -> Any:
    """Compile an expression, with caching. Raises the library's exception if it has a syntax or type error."""
    environment = _environment(schema, names)
    try:
        return environment.compile(text)
    except Exception as error:
        problems = _PROBLEM.findall(str(error))
        if not problems or any(_CONDITIONAL not in problem for problem in problems):
            raise
    return environment.compile(text, disable_check=True)


@lru_cache(8)
def _environment(schema: str, names: tuple[str, ...]) -> Any:
    """Return the CEL environment for a JSON-encoded schema, with the variables ``names`` and ``now``."""
    stored = json.loads(schema)
    variables = dict.fromkeys(names, cel.Type.DYN) | {"now": cel.Type.TIMESTAMP}
    return cel.NewEnv(
        _pool(schema), variables=variables, container=stored["package"], extensions=_EXTENSIONS, functions=_FUNCTIONS
    )


@lru_cache(4)
def _pool(schema: str) -> Any:
    """Build the message types of a schema."""
    stored, pool = json.loads(schema), descriptor_pool.DescriptorPool()
    times = descriptor_pb2.FileDescriptorProto()
    timestamp_pb2.DESCRIPTOR.CopyToProto(times)
    pool.Add(times)
    file = descriptor_pb2.FileDescriptorProto(
        name="schema.proto", package=stored["package"], syntax="proto3", dependency=[times.name]
    )
    for name, values in stored["enums"].items():
        enum = file.enum_type.add(name=name)
        for value, number in values.items():
            enum.value.add(name=value, number=number)
    outer: dict[str, Any] = {}
    for name, fields in stored["messages"].items():
        group, _, short_name = name.rpartition(".")
        if group and group not in outer:
            outer[group] = file.message_type.add(name=group)
        message = outer[group].nested_type.add(name=short_name) if group else file.message_type.add(name=short_name)
        for number, (field, kind) in enumerate(fields.items(), 1):
            plain = kind.removesuffix("*")
            added = message.field.add(name=field, number=number, label=3 if kind != plain or kind == "map" else 1)
            if plain in _TYPES:
                added.type = _TYPES[plain]
            elif plain == "map":  # a list of pairs, for which Protocol Buffers have a special form
                entry = message.nested_type.add(name=f"{field.title().replace('_', '')}Entry")
                entry.options.map_entry = True
                entry.field.add(name="key", number=1, label=1, type=_TYPES["string"])
                entry.field.add(name="value", number=2, label=1, type=_TYPES["string"])
                added.type, added.type_name = _MESSAGE, f".{stored['package']}.{name}.{entry.name}"
            elif plain == "time":
                added.type, added.type_name = _MESSAGE, ".google.protobuf.Timestamp"
            else:
                added.type = _ENUM if plain in stored["enums"] else _MESSAGE
                added.type_name = f".{stored['package']}.{plain}"
    pool.Add(file)
    return pool


# Functions that OpenBao adds to the language, or takes from libraries for Go


def _valid_email(value: Any) -> bool:
    return isinstance(value, str) and re.fullmatch(r"(?:[^<>]*<)?[^\s<>@]+@[^\s<>@]+>?", value) is not None


def _decode_json(value: Any) -> Any:
    """Parse JSON text for a CEL program, or return False if it is invalid."""
    try:
        return json.loads(value)
    except TypeError, ValueError:
        return False


def _encode_json(value: Any) -> Any:
    """Serialize a CEL value as compact JSON with sorted keys, or return False if it has no JSON form."""
    try:
        return json.dumps(_to_json_value(value), separators=(",", ":"), sort_keys=True, ensure_ascii=False)
    except TypeError, ValueError:
        return False


def _to_json_value(value: Any) -> Any:
    """Convert a CEL value to a JSON-serializable one."""
    if isinstance(value, cel.Value):
        return _to_json_value(value.plain_value())
    if isinstance(value, Mapping):
        return {str(name): _to_json_value(item) for name, item in value.items()}
    if isinstance(value, list):
        return [_to_json_value(item) for item in value]
    return base64.b64encode(value).decode() if isinstance(value, bytes | bytearray) else value


_REPLACEMENT_ESCAPE = re.compile(r"(?s)\\(?:[0-3][0-7]{2}|(?P<number>[1-9][0-9]|[0-9])|g<(?P<name>\w+)>|.?)")


@lru_cache(1)
def _regex_module() -> Any:
    """Load ``common/formats/regex.py`` by its file name, because a normal import would load the framework."""
    path = Path(__file__).parents[3] / "common/formats/regex.py"
    spec = importlib.util.spec_from_file_location("caveau_regex", path)
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def _regex_replace(text: str, pattern: str, replacement: str) -> str:
    """Replace all matches of ``pattern``. In CEL, a replacement refers to a group as ``\\1``, and ``$`` is literal."""
    regex_module = _regex_module()
    try:
        regex = regex_module.Regex(pattern)
    except regex_module.RegexError:
        # A role of 0.11.0 may use Python's syntax, such as lookahead. The CPU limit bounds the backtracking.
        if (legacy_pattern := regex_module.compile_legacy(pattern)) is None:
            raise
        return str(legacy_pattern.sub(replacement, text))

    def expand(match: Any) -> str:
        def substitute(escape: re.Match[str]) -> str:
            if escape["number"] or escape["name"]:
                group: str | None = match.group(escape["number"] or escape["name"])
                if group is None and len(escape["number"] or "") == 2:  # in CEL, \10 is the first group and a zero
                    group = match.group(escape["number"][0])
                    group = None if group is None else group + escape["number"][1]
                if group is None:
                    raise ValueError("the replacement refers to an unknown group")
                return group
            try:
                return re.sub("", escape[0], "")  # decodes \n, \\ or \101, and leaves \. as it is
            except re.error:
                raise ValueError("the replacement has an invalid escape sequence") from None

        return _REPLACEMENT_ESCAPE.sub(substitute, replacement)

    return str(regex.replace_all(text, expand))


def _function(name: str, result: Any, *overloads: tuple[Any, ...], impl: Any) -> Any:
    """Declare a CEL function that ``impl`` implements. Each of ``overloads`` is a tuple of parameter types."""
    return cel.FunctionDecl(
        name,
        [
            cel.Overload(f"{name}_{number}", return_type=result, parameters=[*types], impl=impl)
            for number, types in enumerate(overloads)
        ],
    )


_T = cel.Type
_FUNCTIONS = [
    _function("check_valid_email", _T.BOOL, (_T.STRING,), impl=_valid_email),
    _function("decode_json", _T.DYN, (_T.STRING,), impl=_decode_json),
    _function("encode_json", _T.DYN, (_T.MAP,), (_T.LIST,), (_T.STRING,), (_T.INT,), (_T.DOUBLE,), (_T.BOOL,),
              impl=_encode_json),
    _function("sets.contains", _T.BOOL, (_T.LIST, _T.LIST), impl=lambda a, b: all(item in a for item in b)),
    _function("sets.intersects", _T.BOOL, (_T.LIST, _T.LIST), impl=lambda a, b: any(item in a for item in b)),
    _function("regex.replace", _T.STRING, (_T.STRING, _T.STRING, _T.STRING), impl=_regex_replace),
]  # fmt: skip

if __name__ == "__main__":
    main()
