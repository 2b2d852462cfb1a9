"""Plugins reach the keys of a configuration, each those of one kind of module or service."""

from __future__ import annotations

import asyncio
from abc import abstractmethod
from base64 import b64encode
from collections.abc import Coroutine, Mapping, Sequence
from functools import cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Any, TypeVar

from ...framework.errors import InvalidRequest
from ...framework.external_keys import ExternalKey
from ...framework.http_client import HttpClient
from ...framework.optional_packages import extra

if TYPE_CHECKING:
    from ...storage.seals.rest import Transport

T = TypeVar("T")

Settings = Mapping[str, Any]

NAMES = ("awskms", "azurekeyvault", "gcpckms", "pkcs11", "transit")
"""Plugins are in the modules of this package with these names, each as its class ``Plugin``."""

_SENT_TO = {
    "awskms": ("endpoint", "secret_key"), "azurekeyvault": ("resource", "client_secret"),
    "gcpckms": ("endpoint", "credentials"), "transit": ("address", "token"),
}  # fmt: skip
"""By plugin: the setting that names a server, and the secret with which requests there are made."""

SECONDS = 5.0
"""Time limit for a connection to a service, and for its answer. Clients are waiting."""


class Host:
    """What plugins may use of the server. Create it in the server's event loop."""

    def __init__(self, libraries: Mapping[str, str], *, server_credentials: bool) -> None:
        """``libraries``: paths of PKCS #11 libraries by name. Only the server's configuration can add one, because its
        code runs in the server. ``server_credentials``: whether plugins may use the server's own credentials for a
        cloud, if the settings have none."""
        self.libraries, self.server_credentials = libraries, server_credentials
        self._loop = asyncio.get_running_loop()
        self._clients: dict[str, HttpClient] = {}  # by the certificates that they trust

    @cached_property
    def transport(self) -> Transport:
        """How to send requests to services, in threads."""
        from ...storage.seals.rest import Transport  # a server without such keys does not need it

        return Transport(self._client, self._wait)

    def _client(self, trusted: str) -> HttpClient:
        return self._clients.setdefault(trusted, HttpClient(trusted))

    def _wait(self, request: Coroutine[Any, Any, T]) -> T:
        """Wait in a thread. The event loop keeps the connections to the service open."""
        return asyncio.run_coroutine_threadsafe(request, self._loop).result()

    async def close(self) -> None:
        for each in self._clients.values():
            await each.close()


class KeySource:
    """Base class of plugins. They are created with the settings of a configuration and a Host, and raise InvalidRequest
    if the settings are wrong."""

    def check(self) -> None:
        """Wait for the module, if this shows whether the settings are right: a service allows requests by key. Raises
        StoreError."""

    @abstractmethod
    def key(self, settings: Settings) -> ExternalKey:
        """Return the key with these settings, without waiting. Its methods also raise StoreError.

        Raises InvalidRequest if the settings are wrong.
        """


def load(config: Settings, host: Host) -> KeySource:
    """Create the plugin that ``config`` names. This may take a second. Raises InvalidRequest."""
    settings = dict(config)
    name = settings.pop("plugin")
    if name not in NAMES:
        raise InvalidRequest(f"unknown plugin: {str(name)[:64]}")
    with extra(name, f"plugin={name}"):
        module = import_module(f".{name}", __package__)
    plugin: KeySource = module.Plugin(settings, host)
    return plugin


def check_moved(old: Settings, changes: Settings) -> None:
    """Raise InvalidRequest if a request changes where a stored secret is sent, but does not contain the secret.
    Otherwise, everybody who may change the configuration could have the secret sent to a server of their own."""
    for address, secret in _SENT_TO.values():  # of all plugins, since one request can change it, and another back
        if old.get(secret) and changes.get(address, old.get(address)) != old.get(address) and not changes.get(secret):
            raise InvalidRequest(
                f"{address} has changed: the same request must also contain {secret}, which is sent there"
            )


def texts(settings: Settings, known: Sequence[str], required: Sequence[str] = ()) -> dict[str, str]:
    """Return all ``known`` settings as text, those that are missing as empty text. Raises InvalidRequest."""
    if unknown := settings.keys() - set(known):
        raise InvalidRequest(f"unknown setting {min(unknown)[:64]!r}: use {', '.join(known)}")
    found = {name: "" if settings.get(name) is None else str(settings[name]) for name in known}
    if missing := [name for name in required if not found[name]]:
        raise InvalidRequest(f"missing required parameter {missing[0]!r}")
    return found


def encoded(raw: bytes) -> str:
    return b64encode(raw).decode()


def associated(data: bytes) -> dict[str, str]:
    """Associated data for services that authenticate texts with a name."""
    return {"associated_data": encoded(data)} if data else {}
