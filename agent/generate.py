"""``caveau agent generate-config``: writes a configuration that passes secrets to an application as environment
variables.
"""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from ..cli import terminal, token_store
from ..cli.errors import CommandError
from ..cli.http.client import ClientError
from ..cli.invocation import Invocation
from .config import TemplatesConfig
from .held_secret import SecretNotFound
from .sources import Key, Sources
from .variables import format_skipped_fields, rejection_reason

_MAX_VARIABLES = 1000
_HEADER_TEMPLATE = """vault {{
  address = {address}
}}

auto_auth {{
  method "token_file" {{
    config = {{
      token_file_path = {token}
    }}
  }}
}}

template_config {{
  static_secret_render_interval = "5m"
  exit_on_retry_failure         = true
}}
"""
_VARIABLE_TEMPLATE = """
env_template "{name}" {{
  contents             = {contents}
  error_on_missing_key = true
}}
"""
_EXEC_TEMPLATE = """
exec {{
  command                   = {command}
  restart_on_secret_changes = "always"
  restart_stop_signal       = "SIGTERM"
}}
"""


def generate(run: Invocation) -> int:
    """Write an agent configuration with an ``env_template`` for each value of the secrets selected by ``-path``."""
    if run.flags.get_string("type") != "env-template":
        raise CommandError('Please specify a -type flag; currently only -type="env-template" is supported.', 1)
    file = run.args[0] if run.args else "agent.hcl"
    sources = Sources(run.client, TemplatesConfig())
    variables: dict[str, str] = {}
    try:
        for pattern in run.flags.get_strings("path"):
            for path in _expand_paths(sources, pattern.strip("/")):
                try:
                    templates = list(_variable_templates(sources, path))
                except SecretNotFound:
                    if pattern.endswith("*"):  # it is listed, but its current version is deleted
                        continue
                    raise
                rejected: dict[str, str] = {}
                for name, contents in templates:
                    name = _unique_name(name, path, variables)
                    if reason := rejection_reason(name):
                        rejected[name] = reason
                    else:
                        variables[name] = contents
                    if len(variables) > _MAX_VARIABLES:
                        raise CommandError(f"Error: the selected secrets have more than {_MAX_VARIABLES} values")
                if rejected:
                    terminal.warn(
                        format_skipped_fields(path, rejected, "To set one anyway, add an env_template block for it.")
                    )
    except (ClientError, SecretNotFound) as error:
        raise CommandError(f"Error: could not generate templates: {error}") from None
    token = os.path.abspath(token_store.token_path())
    address = run.client.settings.address
    text = _HEADER_TEMPLATE.format(address=json.dumps(address.text + address.prefix), token=json.dumps(token))
    text += "".join(
        _VARIABLE_TEMPLATE.format(name=name, contents=json.dumps(template)) for name, template in variables.items()
    )
    text += _EXEC_TEMPLATE.format(command=json.dumps((run.flags.get_string("exec") or "env").split()))
    Path(file).write_text(text, encoding="utf-8")
    return run.echo(f'Wrote "{file}". It authenticates with your own token. Use another auth method in production.')


def _expand_paths(sources: Sources, pattern: str) -> Iterator[str]:
    """Yield ``pattern`` itself, or the paths of all secrets below it if it ends in ``*``."""
    if not pattern.endswith("*"):
        yield pattern
        return
    folder = pattern.rstrip("*").rstrip("/")
    if not (names := sources.get(Key("secrets", folder))):
        raise SecretNotFound(f"no secrets exist at {folder}")
    for name in names:
        yield from _expand_paths(sources, f"{folder}/{name}" + ("*" if name.endswith("/") else ""))


def _variable_templates(sources: Sources, path: str) -> Iterator[tuple[str, str]]:
    """Yield a variable name and a template for each value of a secret."""
    fields = sources.get(Key("secret", path)).fields
    if fields["WrapInfo"]:
        raise ClientError(f"{path} is wrapped, because it needs an approval or -wrap-ttl is set")
    data: Any = fields["Data"]
    data_expression = ".Data"
    if isinstance(data.get("data"), dict) and "metadata" in data:  # KV version 2
        data, data_expression = data["data"], ".Data.data"
    for key in sorted(data):
        value = (
            f"{data_expression}.{key}"
            if re.fullmatch(r"[^\W\d]\w*", key)
            else f"index {data_expression} {json.dumps(key)}"
        )
        secret = json.dumps(sources.data_path(path))
        yield (
            _to_variable_name(f"{path.rpartition('/')[2]}/{key}"),
            f"{{{{ with secret {secret} }}}}{{{{ {value} }}}}{{{{ end }}}}",
        )


def _to_variable_name(text: str) -> str:
    return re.sub(r"\W+", "_", text, flags=re.ASCII).upper()


def _unique_name(name: str, path: str, taken: dict[str, str]) -> str:
    """Return ``name``, prefixed with the secret's folder if another secret has already taken it."""
    return _to_variable_name(f"{path.rpartition('/')[0]}/{name}") if name in taken else name
