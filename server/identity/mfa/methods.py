"""Routes for ``identity/mfa/method``, which manage MFA methods and users' TOTP keys. The secrets of a method are never
returned.
"""

import re
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Annotated, Any

from ....common.errors import InvalidRequest, UnsupportedOperation, existing
from ....framework import Field, NoParams, Params, Response, delete, list_, read, update
from ....framework.totp import LARGEST_KEY, Totp, decode_key, show_key
from ...access.requests.request import CoreRequest
from ...mounts.layout import Namespace
from ...mounts.route_groups import RouteGroup
from ..base import list_response
from ..store.mfa_records import (
    METHOD_TYPES,
    DuoSettings,
    Method,
    OktaSettings,
    PingIdSettings,
    Secret,
    Settings,
    TotpSettings,
)
from ..store.records import new_id
from ..store.store import IdentityStore
from . import pingid
from .changes import Authority, Change, as_administrator, change_factors, missing_permission
from .proof import FactorProof

_HOST_PATTERN = re.compile(r"[A-Za-z0-9.-]+(:[0-9]{1,5})?")


class MethodId(Params):
    method_id: Annotated[str, Field("ID of the MFA method.")] = ""


class MethodPath(Params):
    method_id: Annotated[str, Field("ID of the MFA method.", path=True, completes_path=True)] = ""


class MethodParams(MethodPath):
    method_name: Annotated[
        str, Field("Name of the MFA method. If no ID is given, identifies the method to update.")
    ] = ""


class TotpParams(MethodParams, fields_of=TotpSettings): ...


class DuoParams(MethodParams, fields_of=DuoSettings): ...


class OktaParams(MethodParams, fields_of=OktaSettings):
    production: Annotated[
        bool, Field("Replaced by base_url: true for okta.com, false for oktapreview.com.", deprecated=True)
    ] = True


class PingIdParams(MethodParams, fields_of=PingIdSettings):
    settings_file_base64: Annotated[str, Field("Base64-encoded PingID settings file.", sensitive=True)] = ""


class OwnKeyParams(MethodId, FactorProof):
    confirm: Annotated[
        bool, Field("If true, the key is not activated until you send it back with confirm=true and a valid code.")
    ] = False
    key: Annotated[str, Field("The generated key, in base32. Used with confirm.", sensitive=True)] = ""
    code: Annotated[str, Field("A TOTP code for the key. Used with confirm.", sensitive=True)] = ""


class AdminParams(MethodId):
    entity_id: Annotated[str, Field("ID of the entity.")] = ""


class NewKeyParams(AdminParams):
    key: Annotated[
        str, Field("Existing TOTP key to import, in base32, instead of generating a new one.", sensitive=True)
    ] = ""


class MethodRoutes(RouteGroup):
    identity: IdentityStore
    find_method: Callable[[CoreRequest, str], Awaitable[tuple[Namespace, Method] | None]]
    methods: Callable[[CoreRequest], Awaitable[list[tuple[Namespace, Method]]]]
    delete_method: Callable[[CoreRequest, Method], Awaitable[None]]
    as_owner: Callable[[FactorProof], Authority]

    @read("mfa/method[/{method_id}]", "mfa/method/duo[/{method_id}]", "mfa/method/okta[/{method_id}]")
    @read("mfa/method/pingid[/{method_id}]", "mfa/method/totp[/{method_id}]")
    async def read_mfa_method(self, req: CoreRequest, p: MethodPath) -> dict[str, Any]:
        """Read an MFA method."""
        if not p.method_id:
            raise UnsupportedOperation
        match = await self.find_method(req, p.method_id)
        namespace, method = existing(match)
        _check_method_type(req, method)
        return _format_method(namespace, method)

    @list_("mfa/method", "mfa/method/duo", "mfa/method/okta", "mfa/method/pingid", "mfa/method/totp")
    async def list_mfa_methods(self, req: CoreRequest, p: NoParams) -> Response:
        """List the MFA methods, including those of ancestor namespaces."""
        methods = [match for match in await self.methods(req) if _path_method_type(req) in ("", match[1].kind)]
        return list_response({method.id: _format_method(namespace, method) for namespace, method in methods})

    @delete("mfa/method/duo[/{method_id}]", "mfa/method/okta[/{method_id}]", loses="details")
    @delete("mfa/method/pingid[/{method_id}]", loses="details")
    @delete("mfa/method/totp[/{method_id}]")
    async def delete_mfa_method(self, req: CoreRequest, p: MethodPath) -> None:
        """Delete an MFA method and its users' keys. Fails if a login enforcement still uses the method."""
        if not p.method_id:
            raise UnsupportedOperation
        if (method := await self.identity.mfa.methods.get(self.identity.view(req), p.method_id)) is not None:
            _check_method_type(req, method)
            await self.delete_method(req, method)

    @update("mfa/method/totp[/{method_id}]")
    async def write_totp_method(self, req: CoreRequest, p: TotpParams) -> dict[str, Any] | None:
        """Create a TOTP method, or replace the one with the given ID or name.

        Users' existing keys are not changed.
        """
        settings = TotpSettings.given(p)
        return await self._save_method(
            req, p, replace(settings, max_validation_attempts=settings.max_validation_attempts or 5)
        )

    @update("mfa/method/duo[/{method_id}]")
    async def write_duo_method(self, req: CoreRequest, p: DuoParams) -> dict[str, Any] | None:
        """Create a Duo method, or replace the one with the given ID or name."""
        settings = DuoSettings.given(p)
        for name in ("secret_key", "integration_key", "api_hostname"):
            if not getattr(settings, name):
                raise InvalidRequest(f"{name} is empty")
        host = settings.api_hostname.strip().removeprefix("https://").rstrip("/")
        if not _HOST_PATTERN.fullmatch(host):
            raise InvalidRequest("api_hostname must be a host name")
        return await self._save_method(req, p, replace(settings, api_hostname=host))

    @update("mfa/method/okta[/{method_id}]")
    async def write_okta_method(self, req: CoreRequest, p: OktaParams) -> dict[str, Any] | None:
        """Create an Okta method, or replace the one with the given ID or name."""
        settings = OktaSettings.given(p)
        for name in ("org_name", "api_token"):
            if not getattr(settings, name):
                raise InvalidRequest(f"{name} must be set")
        if not settings.base_url:
            production = p.production if "production" in p.given else None
            url = "oktapreview.com" if production is False else "okta.com"
            settings = replace(settings, base_url=url, production=production)
        if not _HOST_PATTERN.fullmatch(f"{settings.org_name}.{settings.base_url}"):
            raise InvalidRequest("error parsing given base_url: org_name and base_url must form a host name")
        return await self._save_method(req, p, settings)

    @update("mfa/method/pingid[/{method_id}]")
    async def write_pingid_method(self, req: CoreRequest, p: PingIdParams) -> dict[str, Any] | None:
        """Create a PingID method, or replace the one with the given ID or name."""
        values = pingid.parse_settings(p.settings_file_base64)
        return await self._save_method(req, p, replace(PingIdSettings.given(p), **values))

    # Users' TOTP keys

    @update("mfa/method/totp/generate")
    async def generate_totp(self, req: CoreRequest, p: OwnKeyParams) -> Response | None:
        """Generate a TOTP key for the caller, and return it once, as a URL and a QR code.

        With ``confirm``, nothing is stored until the caller sends the key back together with a valid code. A caller
        who already has a second factor must prove it.
        """
        entity_id = req.caller.entity_id
        profile = await self.identity.profile(self.identity.view(req), entity_id) if entity_id else None
        canonical_id = entity_id if profile is None else profile.id
        change = Change(canonical_id, added=frozenset({p.method_id}))
        authority = self.as_owner(p) if missing_permission(req, change) else as_administrator
        if p.confirm and (p.key or p.code):
            await self._confirm_key(req, p, canonical_id, authority)
            return None
        return await self._generate_key(req, p.method_id, canonical_id, None if p.confirm else authority)

    @update("mfa/method/totp/admin-generate")
    async def admin_generate_totp(self, req: CoreRequest, p: NewKeyParams) -> Response:
        """Generate a TOTP key for an entity, and return it once, as a URL and a QR code."""
        if p.key and not _key_size(p.key):
            raise InvalidRequest("the key must be in base32")
        return await self._generate_key(req, p.method_id, p.entity_id, as_administrator, key=p.key)

    @update("mfa/method/totp/admin-destroy", restricts=True)
    async def admin_destroy_totp(self, req: CoreRequest, p: AdminParams) -> None:
        """Delete an entity's TOTP key and recovery codes, so that a new key can be generated."""
        method, _, entity_id = await self._resolve_method_and_entity(req, p.method_id, p.entity_id, "missing entity ID")
        await change_factors(self.identity, req, entity_id, as_administrator, keys={method.id: None})

    async def _save_method(self, req: CoreRequest, p: MethodParams, settings: Settings) -> dict[str, Any] | None:
        """Create an MFA method, or replace the one with the requested ID or name. Returns its ID unless the request had
        one.
        """
        store = self.identity.mfa
        old = existing(await store.methods.get(self.identity.view(req), p.method_id)) if p.method_id else None
        methods = store.methods.items(self.identity.view(req))
        by_name = {other.name: other async for _, other in methods if other.name}.get(p.method_name)
        if old is not None and by_name is not None and by_name.id != old.id:
            raise InvalidRequest(
                f"a login MFA method configuration with the method name {p.method_name} already exists"
            )
        old = old or by_name
        if old is not None and old.kind != settings.kind:
            raise InvalidRequest(f"the method is of type {old.kind}, which cannot be changed")
        if old is not None and not isinstance(settings, TotpSettings) and "username_format" not in p.given:
            settings = replace(settings, username_format=getattr(old.settings, "username_format", ""))
        name = p.method_name or ("" if old is None else old.name)
        method = Method(new_id() if old is None else old.id, name, settings)
        store.methods.put(self.identity.view(req), method.id, method)
        return None if p.method_id else {"method_id": method.id}

    async def _generate_key(
        self, req: CoreRequest, method_id: str, entity_id: str, authority: Authority | None, *, key: str = ""
    ) -> Response:
        """Generate a TOTP key for an entity, and return its URL and QR code, or only a warning if the entity already
        has one.

        If ``key`` is given, it is used instead of a random key. Without an ``authority``, the key is not saved.
        """
        method, settings, entity_id = await self._resolve_method_and_entity(req, method_id, entity_id)
        if await self.identity.mfa.key(self.identity.view(req), method.id, entity_id) is not None:
            return Response(warnings=[f'Entity already has a secret for MFA method "{method.name}"'])
        totp = settings.new_key()
        if key:
            totp = replace(totp, key=key)
        response = await show_key(totp.url(settings.issuer, entity_id), settings.qr_size)
        response.data.setdefault("barcode", "")
        if authority is not None:
            await change_factors(self.identity, req, entity_id, authority, keys={method.id: Secret(totp)})
        if passkeys := await self.identity.passkeys_of(req, entity_id):
            names = ", ".join(passkey.name for passkey in passkeys)
            response.warnings = [f"These passkeys can also be a second factor. Remove any that are unknown: {names}"]
        return response

    async def _confirm_key(self, req: CoreRequest, p: OwnKeyParams, entity_id: str, authority: Authority) -> None:
        """Store a previously generated TOTP key. Raises InvalidRequest if the code does not match or the entity already
        has a key.
        """
        method, settings, entity_id = await self._resolve_method_and_entity(req, p.method_id, entity_id)
        if await self.identity.mfa.key(self.identity.view(req), method.id, entity_id) is not None:
            raise InvalidRequest("you already have a TOTP key; an administrator can delete it")
        secret = confirmed_secret(settings, p.key, p.code, self.clock.time())
        await change_factors(self.identity, req, entity_id, authority, keys={method.id: secret})

    async def _resolve_method_and_entity(
        self, req: CoreRequest, method_id: str, entity_id: str, missing_message: str = "missing entityID"
    ) -> tuple[Method, TotpSettings, str]:
        """Return a TOTP method, its settings, and the entity ID.

        Raises InvalidRequest if the method or entity does not exist, or, with ``missing_message``, if ``entity_id`` is
        empty.
        """
        if not method_id:
            raise InvalidRequest("missing method ID")
        if not entity_id:
            raise InvalidRequest(missing_message)
        match = await self.find_method(req, method_id)
        entity = await self.identity.entities.get(self.identity.view(req), entity_id)
        if entity is None:
            raise InvalidRequest("invalid entity ID")
        if match is None or not isinstance(settings := match[1].settings, TotpSettings):
            raise InvalidRequest(f'configuration for method ID "{method_id[:64]}" does not exist')
        return match[1], settings, entity.id


def _path_method_type(req: CoreRequest) -> str:
    kind = (req.path + "//").split("/")[2]
    return kind if kind in METHOD_TYPES else ""


def _check_method_type(req: CoreRequest, method: Method) -> None:
    if _path_method_type(req) not in ("", method.kind):
        raise InvalidRequest(f"failed to find the method ID under MFA type {_path_method_type(req)}.")


def _format_method(namespace: Namespace, method: Method) -> dict[str, Any]:
    return {"id": method.id, "name": method.name, "namespace_id": namespace.id, "namespace_path": namespace.path,
            "type": method.kind, **method.settings.wire()}  # fmt: skip


def confirmed_secret(settings: TotpSettings, key: str, code: str, now: float) -> Secret:
    """Return the record for a new key if ``code`` matches it, or raise InvalidRequest. Attempts need no limit, because
    the caller has the key."""
    totp = Totp(key, settings.period, settings.digits, settings.algorithm, settings.skew)
    if _key_size(key) != settings.key_size:
        raise InvalidRequest("the key does not match the method's settings, which may have changed; generate a new key")
    used = totp.match(code, now)
    if used is None:
        raise InvalidRequest("the code is wrong; check the clocks of the phone and the server")
    return Secret(totp, used)


def _key_size(key: str) -> int:
    """Return the decoded size of a base32 key in bytes, or 0 if the key is invalid or too long."""
    try:
        return len(decode_key(key)) if len(key) <= 2 * LARGEST_KEY else 0
    except ValueError:
        return 0
