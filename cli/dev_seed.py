"""Reads the secrets that a dev server has from the start. This is a separate module because importing YAML takes
long."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any

import yaml

from ..framework import yamltext
from ..server.apply.documents import Loader
from . import files
from .errors import CommandError


def read(path: str) -> Mapping[str, Mapping[str, Any]]:
    """Secrets by their paths, from a JSON or YAML file. Raises CommandError."""
    text = files.text(path)
    try:
        if text.lstrip().startswith("{"):
            found: Any = json.loads(text)
        else:
            yamltext.check(text)
            found = Loader(text).get_single_data()
        json.dumps(found)
    except (ValueError, yaml.YAMLError, RecursionError) as error:
        raise CommandError(f"{path} is neither JSON nor YAML: {error}", 1) from None
    except TypeError as error:  # such as !!binary
        raise CommandError(f"{path} has a value that a secret cannot have: {error}", 1) from None
    if not isinstance(found, dict) or not all(isinstance(data, dict) for data in found.values()):
        raise CommandError(f"{path} must contain paths, and the fields of a secret for each of them", 1)
    if short := [name for name in found if "/" not in name.strip("/")]:
        raise CommandError(f"{path}: {short[0]} is not the path of a secret, such as secret/shop/db", 1)
    return found
