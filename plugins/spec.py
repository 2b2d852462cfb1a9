"""What the server needs to know to start a plugin."""

from dataclasses import field
from typing import Literal

from ..common.records import record_class

type Kind = Literal["secret", "auth", "database"]


@record_class(frozen=True, slots=True)
class PluginSpec:
    """A plugin from the catalog. ``path`` is the absolute path of its binary, which is started only if it has the
    hexadecimal checksum ``sha256``. ``environment`` has entries of the form ``NAME=value``."""

    name: str
    kind: Kind
    path: str
    sha256: str
    args: tuple[str, ...] = ()
    environment: tuple[str, ...] = field(default=(), repr=False)  # may contain secrets
    version: str = ""
