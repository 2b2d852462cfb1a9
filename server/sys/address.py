"""``sys/config/address``: the server's public address."""

import secrets
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import field
from functools import partial
from typing import Annotated, Any, Final
from urllib.parse import urlsplit

from ...common.errors import InvalidRequest, NotFound
from ...framework import Field, NoParams, Params, Response, delete, read, update
from ...framework.clients.probe import probe
from ...framework.messages import Trial
from ...framework.toolkit.intact_reads import IntactView
from ...framework.trials import is_loopback
from ...framework.wire import PAIRS
from ..access.requests.area import Area
from ..access.requests.request import CoreRequest
from ..config.public_address import ADDRESS_KEY, PublicAddress, is_host, parse_url, path_warning
from ..config.settings import Setting
from ..mounts.route_groups import RouteGroup

_MAX_OTHER_NAMES: Final = 100
_MAX_RECORD_BYTES: Final = 64 << 10


class AddressParams(Params):
    address: Annotated[str, Field(
        "URL at which users reach the server, such as https://vault.example.com:8200.", warning=path_warning
    )] = ""  # fmt: skip
    other_names: Annotated[tuple[str, ...], Field(
        "Additional host names and IP addresses for a listener certificate that a PKI mount issues. "
        "Defaults to the current ones, and the host of the previous address."
    )] = ()  # fmt: skip
    metadata: Annotated[
        Mapping[str, str],
        Field("Notes that the server ignores. caveau setup keeps what it needs for a restore here.", PAIRS),
    ] = field(default_factory=dict)


class AddressRoutes(RouteGroup):
    area: Area
    setting: Setting[PublicAddress]
    on_change: Callable[[], None]
    api_addr: Callable[[], str]
    forbid_machine_names: Callable[[Iterable[str]], Awaitable[None]]

    @read("internal/ui/address", auth=False, in_namespaces=True, node="any", not_in_vault=True)
    async def ui_address(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the public address for use in links. It is empty if none is set.

        If other devices cannot use it, the response also has this node's api_addr. With a valid token, it then has
        authenticated=true, and redact_addresses does not apply.
        """
        url = self.setting.value.url
        if url and not is_loopback(url):
            return {"address": url}
        if req.token is not None:  # The listener may be on another node, which cannot check the token.
            return {"address": url, "api_addr": self.api_addr(), "authenticated": True}
        if req.logical_request.wrap_ttl:  # A listener could not redact a wrapped response.
            return {"address": url}
        return {"address": url, "api_addr": self.api_addr()}

    @read("config/address", sudo=True, node="any", not_in_vault=True)
    async def read_address(self, req: CoreRequest, p: NoParams) -> dict[str, Any]:
        """Read the public address and its settings."""
        address = self.setting.value
        if not address.url:
            raise NotFound
        return {"address": address.url, "other_names": address.other_names, "metadata": address.metadata}

    @update("config/address", sudo=True, not_in_vault=True)
    async def write_address(self, req: CoreRequest, p: AddressParams) -> Response | None:
        """Set the public address. Omitted settings keep their values.

        It is the default for OIDC issuers, the origin of passkeys, and the ACME and CRL URLs of PKI mounts. Links use
        it, and a listener certificate from a PKI mount includes its host. No machine may have a new name.
        """
        raw = await IntactView(self.area.of(req)).get(ADDRESS_KEY)
        old = PublicAddress.load(raw) if raw else PublicAddress()
        url = parse_url(p.address if "address" in p.given else old.url)
        if len(p.other_names) > _MAX_OTHER_NAMES or not all(map(is_host, p.other_names)):
            raise InvalidRequest(f"other_names must be at most {_MAX_OTHER_NAMES} host names or IP addresses")
        names = dict.fromkeys(map(str.lower, p.other_names if "other_names" in p.given else old.names))
        names.pop(PublicAddress(url).names[0], None)
        metadata = dict(p.metadata) if "metadata" in p.given else old.metadata
        has_new_host = urlsplit(url).hostname != urlsplit(old.url or self.api_addr()).hostname
        instance = secrets.token_hex(8) if has_new_host else old.instance
        address = PublicAddress(url, tuple(names)[:_MAX_OTHER_NAMES], metadata, instance)
        if len(address.dump()) > _MAX_RECORD_BYTES:
            raise InvalidRequest(f"metadata is too large: these settings are limited to {_MAX_RECORD_BYTES} bytes")
        await self.forbid_machine_names(set(address.names).difference(old.names))
        self.area.of(req).put(ADDRESS_KEY, address.dump())
        req.on_commit(lambda: self._use_address(address))
        if url != old.url:  # the listener may get its certificate for this name only later
            req.try_setting(Trial("connecting to address", partial(probe, url, insecure=True), (url,)))
        if (previous := old.url or self.api_addr().rstrip("/")) in ("", url):
            return None
        return Response(warnings=[
            f"Update the OIDC applications and ACME clients that use {previous}. "
            "Passkeys work only in the domain in which they were created."
        ])  # fmt: skip

    @delete("config/address", sudo=True, not_in_vault=True)
    async def delete_address(self, req: CoreRequest, p: NoParams) -> None:
        """Delete the public address. OIDC issuers then follow api_addr, and passkeys and ACME need their own URLs."""
        address = PublicAddress(
            instance=secrets.token_hex(8) if self.setting.value.url else self.setting.value.instance
        )
        self.area.of(req).put(ADDRESS_KEY, address.dump())
        req.on_commit(lambda: self._use_address(address))

    def _use_address(self, address: PublicAddress) -> None:
        self.setting.set(address)
        self.on_change()
