"""The interface of external key plugins. Each plugin accesses the keys in one kind of HSM or KMS."""

import asyncio
from abc import abstractmethod
from base64 import b64encode
from collections.abc import Coroutine, Mapping, Sequence
from functools import cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Any

from ....common.errors import InvalidRequest
from ....common.host.optional_packages import extra
from ....framework.external_keys import ExternalKey

if TYPE_CHECKING:
    from ....framework.clients.http_client import HttpClient
    from ....storage.seals.rest import Transport


Settings = Mapping[str, Any]

PLUGIN_NAMES = ("awskms", "azurekeyvault", "gcpckms", "pkcs11", "transit")
"""The plugin names. Each is a module of this package that defines a class ``Plugin``."""

_SECRET_DESTINATIONS = {
    "awskms": ("endpoint", "secret_key"), "azurekeyvault": ("resource", "client_secret"),
    "gcpckms": ("endpoint", "credentials"), "transit": ("address", "token"),
}  # fmt: skip
"""For each plugin, the setting that names a server and the setting with the secret that is sent to it."""

TIMEOUT_SECONDS = 5.0
"""The timeout for connecting to a service and for its response. It is short because a client is waiting."""


class Host:
    """The server resources that plugins may use. Create it in the server's event loop."""

    def __init__(self, libraries: Mapping[str, str], *, server_credentials: bool) -> None:
        """Create the host.

        ``libraries`` maps names to the paths of PKCS #11 libraries. Only the server's configuration can add one,
        because its code runs in the server process. ``server_credentials`` is whether plugins may use the server's own
        cloud credentials if their settings have none.
        """
        self.libraries, self.server_credentials = libraries, server_credentials
        self._loop = asyncio.get_running_loop()
        self._clients: dict[str, HttpClient] = {}  # by trusted CA certificates

    @cached_property
    def transport(self) -> Transport:
        """The transport through which worker threads send requests to services."""
        from ....storage.seals.rest import Transport  # imported only if such keys are used

        return Transport(self._client, self._run_blocking)

    def _client(self, trusted: str) -> HttpClient:
        from ....framework.clients.http_client import HttpClient

        return self._clients.setdefault(trusted, HttpClient(trusted))

    def _run_blocking[T](self, request: Coroutine[Any, Any, T]) -> T:
        """Run a request on the event loop, which keeps connections open, and block the calling thread until it is
        done.
        """
        return asyncio.run_coroutine_threadsafe(request, self._loop).result()

    async def close(self) -> None:
        for client in self._clients.values():
            await client.close()


class KeySource:
    """The base class of plugins.

    A plugin is created with a configuration's settings and a ``Host``, and raises InvalidRequest if the settings are
    invalid.
    """

    def check(self) -> None:
        """Verify the settings by contacting the HSM, which blocks. Raises StoreError if that fails.

        The default does nothing, because a KMS authorizes requests per key, so there is nothing to test without one.
        """

    @abstractmethod
    def key(self, settings: Settings) -> ExternalKey:
        """Return the key with these settings, without contacting the service. The key's methods may raise StoreError.

        Raises InvalidRequest if the settings are invalid.
        """


def load(config: Settings, host: Host) -> KeySource:
    """Create the plugin that ``config`` names. This may take a second. Raises InvalidRequest."""
    settings = dict(config)
    name = settings.pop("plugin")
    if name not in PLUGIN_NAMES:
        raise InvalidRequest(f"unknown plugin: {str(name)[:64]}")
    with extra(name, f"plugin={name}"):
        module = import_module(f".{name}", __package__)
    plugin: KeySource = module.Plugin(settings, host)
    return plugin


def check_address_change(old: Settings, changes: Settings) -> None:
    """Raise InvalidRequest if a request changes where a stored secret is sent without supplying the secret again.

    Otherwise, anyone who can update the configuration could have the secret sent to their own server.
    """
    # all plugins: the plugin could be switched and then switched back
    for address, secret in _SECRET_DESTINATIONS.values():
        if old.get(secret) and changes.get(address, old.get(address)) != old.get(address) and not changes.get(secret):
            raise InvalidRequest(
                f"to change {address}, provide {secret} again in the same request, because it will be sent to the new "
                "address"
            )


def string_settings(settings: Settings, allowed: Sequence[str], required: Sequence[str] = ()) -> dict[str, str]:
    """Return all ``allowed`` settings as strings, with an empty string for each missing one.

    Raises InvalidRequest if a setting is unknown or a ``required`` one is missing.
    """
    if unknown := settings.keys() - set(allowed):
        raise InvalidRequest(f"unknown setting {min(unknown)[:64]!r}: use {', '.join(allowed)}")
    values = {name: "" if settings.get(name) is None else str(settings[name]) for name in allowed}
    if missing := [name for name in required if not values[name]]:
        raise InvalidRequest(f"missing required parameter {missing[0]!r}")
    return values


def to_base64(raw: bytes) -> str:
    return b64encode(raw).decode()


def associated_data_field(data: bytes) -> dict[str, str]:
    """Return associated data as a named base64 field, as services expect it, or an empty mapping if there is none."""
    return {"associated_data": to_base64(data)} if data else {}
