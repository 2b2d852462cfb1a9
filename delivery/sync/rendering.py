"""Turns the fields of secrets into the content of a file."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from ...cli import dotenv
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text, printable
from ..fields import field_text, unsafe_names
from .errors import ProjectError
from .project import FILE_NAME, File
from .state import Baseline

_HEADER = "# caveau sync keeps these values current. Change them in Caveau.\n"
_NO_VALUE = "<no value>"
_MAX_NAMES_SHOWN = 10


def render(file: File, fields: dict[str, Any]) -> bytes:
    """Render a template, whose other bytes stay as they are, or a single field. Raises ProjectError."""
    if file.template is not None:
        if "\0" in file.template:  # In UTF-16, no action would be found, and the file would get no values.
            raise ProjectError("render", f"The template of {file.path} {NOT_TEXT_MESSAGE}.")
        return _render_template(file, file.template, fields).encode(errors="surrogateescape")
    if file.field not in fields:
        problem = f"{file.path} needs the field {file.field} of {' or '.join(file.secrets)}, which does not exist."
        command = shlex.join(["caveau", "kv", "patch", file.secrets[-1], f"{file.field}=VALUE"])
        raise ProjectError(
            "missing", f"{problem} Correct {FILE_NAME}, or log in as the secret's owner and run: {command}"
        )
    return field_text(fields[file.field]).encode()


def parse_env(data: bytes, *, raw: bool) -> dict[str, str]:
    """Return the variables, except the `unmanaged_names`. Raises DotenvError."""
    try:
        text = decode_file_text(data)
    except UnicodeDecodeError:
        raise dotenv.DotenvError(f"it {NOT_TEXT_MESSAGE}.") from None
    return dotenv.parse_raw(text) if raw else dotenv.parse(text, skip_unresolved=True)


def unmanaged_names(file: File, data: bytes) -> set[str]:
    """Return the variables whose values only the file's reader knows, as in ``DATA=${HOME}/data``."""
    with suppress(dotenv.DotenvError, UnicodeDecodeError):
        if file.is_env and not file.raw:
            return set(dotenv.unresolved(decode_file_text(data)))
    return set()


def values_of(file: File, data: bytes) -> dict[str, str] | bytes:
    """Return what matters in a file: the variables of a valid env file, and otherwise all of its bytes."""
    with suppress(dotenv.DotenvError):
        if file.is_env:
            return parse_env(data, raw=file.raw)
    return data


def format_names(names: Iterable[str], limit: int | None = _MAX_NAMES_SHOWN) -> str:
    """Whoever edits a secret chooses its fields' names, so they are shortened and escaped."""
    shown = [printable(name[:64]) for name in sorted(names)]
    return ", ".join(shown[:limit]) + (" and others" if limit and shown[limit:] else "")


def describe_edits(path: str, baseline: Baseline) -> str:
    added = f"{baseline.additions} added variable{'s' * (baseline.additions > 1)}"
    parts = format_names(baseline.edits), added if baseline.additions else ""
    return f"{path} keeps edits that are not in the secret: {' and '.join(filter(None, parts))}."


def variables_of(file: File, fields: dict[str, Any]) -> dict[str, str]:
    """Raises ProjectError."""
    if unsafe := unsafe_names(fields, file.allow):
        raise ProjectError(
            "render",
            f"{file.path} would get variables that are invalid, or could control this host: {format_names(unsafe)}. "
            f'Remove them from the secret. To accept one, add allow = ["NAME"] to the [[file]] in {FILE_NAME}, or '
            '-allow=NAME to "caveau sync add".',
        )
    return {name: field_text(fields[name]) for name in sorted(fields)}


def render_env(file: File, variables: dict[str, str], old: bytes | None) -> bytes:
    """Keep the layout of the ``old`` content, but write UTF-8, which every consumer reads. Raises ProjectError."""
    if old is not None and values_of(file, old) == variables:
        return old
    text = _HEADER
    with suppress(UnicodeDecodeError):  # A file that is not text has no layout to keep.
        text = text if old is None else decode_file_text(old)
    try:
        return dotenv.update(text, variables, raw=file.raw).encode()
    except dotenv.DotenvError as error:
        advice = 'Change the value with "caveau kv patch", or deliver it as a field.'
        raise ProjectError("render", f"Cannot render {file.path}: {error}. {advice}") from None


def _render_template(file: File, source: str, fields: dict[str, Any]) -> str:
    from ...agent import template  # Most hosts have no templates, and save the memory.

    def index(value: Any, *keys: Any) -> Any:
        """Go's function accepts a missing key even in strict mode, which a pipeline turns into an empty password."""
        if (element := template.FUNCTIONS["index"](value, *keys)) is None:
            raise template.TemplateError("the field is missing or null. Test for an optional one with sprig_hasKey")
        return element

    scratch = template.Scratch().as_struct()
    functions: dict[str, Callable[..., Any]] = dict(template.FUNCTIONS, index=index, scratch=lambda: scratch)
    unsupported = dict.fromkeys(("secret", "secrets", "pkiCert"), f"name the secret in {FILE_NAME}, and write .FIELD")
    advice = ""
    if file.delimiters[0] in ("", "{{"):
        advice = f" If the file has braces of its own, use -delimiters='[[ ]]', or delimiters in {FILE_NAME}."
    try:
        parsed = template.Template(source, file.delimiters[0], file.delimiters[1], strict=True)
        parsed.check(functions, template.UNSUPPORTED_FUNCTIONS | unsupported)
        advice = ""  # The syntax is valid.
        text = parsed.render(functions, template.from_json(fields))
    except template.TemplateError as error:
        raise ProjectError("render", f"Cannot render {file.path}: {error}.{advice}") from None
    except ImportError as error:
        problem = f"a function needs {error.name}, which comes with a full installation of Caveau"
        raise ProjectError("render", f"Cannot render {file.path}: {problem}.") from None
    if _NO_VALUE in text and _NO_VALUE not in source:
        advice = 'Correct the template, or add the field with "caveau kv patch".'
        raise ProjectError("missing", f"The template of {file.path} prints a field that is missing or null. {advice}")
    return text
