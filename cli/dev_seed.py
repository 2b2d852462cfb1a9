"""Loads the initial secrets of a dev server. This is a separate module because YAML is slow to import."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import yaml

from ..server.apply.documents import Loader, whitespace_advice
from . import files, terminal
from .errors import CommandError


def load_seed(path: str) -> Mapping[str, Mapping[str, Any]]:
    """Load secrets by path from a JSON or YAML file. Raises CommandError if the file is unreadable or invalid."""
    text = files.read_text(path)
    try:
        if text.lstrip().startswith("{"):
            secrets: Any = json.loads(text)
        else:
            secrets = Loader(text, path, terminal.warn).get_single_data()
        json.dumps(secrets)
    except (ValueError, yaml.YAMLError, RecursionError) as error:
        raise CommandError(f"{path} is neither JSON nor YAML: {error}{whitespace_advice(text, error)}", 1) from None
    except TypeError as error:  # such as !!binary
        raise CommandError(f"{path} contains a value that cannot be stored in a secret: {error}", 1) from None
    if not isinstance(secrets, dict) or not all(isinstance(data, dict) for data in secrets.values()):
        raise CommandError(f"{path} must map each secret path to the fields of that secret", 1)
    if invalid_paths := [name for name in secrets if "/" not in name.strip("/")]:
        raise CommandError(f"{path}: {invalid_paths[0]} is not the path of a secret, such as secret/shop/db", 1)
    return secrets
