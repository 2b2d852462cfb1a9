"""``crl``, ``issuer/REF/crl``, ``crl/rotate`` and ``config/crl``: revocation lists and their settings."""

from typing import Annotated, Any

import orjson

from ...common.errors import InvalidRequest
from ...framework.leniency import vault_would_reject
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, Params
from ...framework.routes import read, update
from ...framework.storage import ReadView
from ...framework.wire import DURATION_TEXT, parse_duration
from . import crl_builder
from .authorities import DEFAULT
from .conditional_requests import conditional
from .crl_store import DEFAULTS, DELTA, SETTINGS, WHOLE, CannotSign, CrlStore, can_sign_crls
from .fields import PathIssuer

_DER, _PEM = "application/pkix-crl", "application/x-pem-file"
_ENTERPRISE_SETTINGS = dict.fromkeys(
    ("cross_cluster_revocation", "unified_crl", "unified_crl_on_existing_paths"), False
)
"""Vault's community edition returns these too, and clients with typed responses expect them."""


class CrlFields(Params):
    expiry: Annotated[str, Field("How long CRLs are valid.", DURATION_TEXT)] = "72h"
    disable: Annotated[bool, Field("Disable CRLs: they are built without entries.")] = False
    ocsp_disable: Annotated[bool, Field("If true, disable the OCSP responder.")] = False
    ocsp_expiry: Annotated[
        str, Field("How long OCSP responses are valid. 0 omits their nextUpdate time.", DURATION_TEXT)
    ] = "12h"
    auto_rebuild: Annotated[bool, Field("Rebuild CRLs shortly before they expire, not after each revocation.")] = False
    auto_rebuild_grace_period: Annotated[
        str, Field("How long before a CRL expires auto_rebuild replaces it.", DURATION_TEXT)
    ] = "12h"
    enable_delta: Annotated[bool, Field("Build delta CRLs between complete CRLs. Requires auto_rebuild.")] = False
    delta_rebuild_interval: Annotated[
        str, Field("How often delta CRLs are rebuilt if anything was revoked.", DURATION_TEXT)
    ] = "15m"
    allow_expired_cert_revocation: Annotated[bool, Field("Allow expired certificates to be revoked.")] = False
    max_crl_entries: Annotated[
        int, Field("Maximum number of entries in a CRL. Larger CRLs are not built. -1 means no limit.")
    ] = -1


class CrlRoutes(CrlStore):
    @read("crl", auth=False)
    @conditional(WHOLE)
    async def read_crl(self, req: Request, p: NoParams) -> Response:
        """Show the CRL of the default issuer in DER (no token needed)."""
        return await self._default_crl_response(req, WHOLE, pem=False)

    @read("crl/pem", auth=False)
    @conditional(WHOLE)
    async def read_crl_pem(self, req: Request, p: NoParams) -> Response:
        """Show the CRL of the default issuer in PEM (no token needed)."""
        return await self._default_crl_response(req, WHOLE, pem=True)

    @read("crl/delta", auth=False)
    @conditional(DELTA)
    async def read_delta(self, req: Request, p: NoParams) -> Response:
        """Show the delta CRL of the default issuer in DER (no token needed)."""
        return await self._default_crl_response(req, DELTA, pem=False)

    @read("crl/delta/pem", auth=False)
    @conditional(DELTA)
    async def read_delta_pem(self, req: Request, p: NoParams) -> Response:
        """Show the delta CRL of the default issuer in PEM (no token needed)."""
        return await self._default_crl_response(req, DELTA, pem=True)

    @read("issuer/{issuer_ref}/crl", auth=False)
    @conditional(WHOLE)
    async def read_issuers_crl(self, req: Request, p: PathIssuer) -> dict[str, Any]:
        """Show the CRL of an issuer (no token needed)."""
        return {"crl": crl_builder.pem(await self._issuer_crl(req, p.issuer_ref, WHOLE)) + "\n"}

    @read("issuer/{issuer_ref}/crl/delta", auth=False)
    @conditional(DELTA)
    async def read_issuers_delta(self, req: Request, p: PathIssuer) -> dict[str, Any]:
        """Show the delta CRL of an issuer (no token needed)."""
        return {"crl": crl_builder.pem(await self._issuer_crl(req, p.issuer_ref, DELTA)) + "\n"}

    @read("issuer/{issuer_ref}/crl/der", auth=False)
    @conditional(WHOLE)
    async def read_issuers_crl_der(self, req: Request, p: PathIssuer) -> Response:
        """Show the CRL of an issuer in DER (no token needed)."""
        return _crl_response(await self._issuer_crl(req, p.issuer_ref, WHOLE), pem=False)

    @read("issuer/{issuer_ref}/crl/pem", auth=False)
    @conditional(WHOLE)
    async def read_issuers_crl_pem(self, req: Request, p: PathIssuer) -> Response:
        """Show the CRL of an issuer in PEM (no token needed)."""
        return _crl_response(await self._issuer_crl(req, p.issuer_ref, WHOLE), pem=True, end="\n")

    @read("issuer/{issuer_ref}/crl/delta/der", auth=False)
    @conditional(DELTA)
    async def read_issuers_delta_der(self, req: Request, p: PathIssuer) -> Response:
        """Show the delta CRL of an issuer in DER (no token needed)."""
        return _crl_response(await self._issuer_crl(req, p.issuer_ref, DELTA), pem=False)

    @read("issuer/{issuer_ref}/crl/delta/pem", auth=False)
    @conditional(DELTA)
    async def read_issuers_delta_pem(self, req: Request, p: PathIssuer) -> Response:
        """Show the delta CRL of an issuer in PEM (no token needed)."""
        return _crl_response(await self._issuer_crl(req, p.issuer_ref, DELTA), pem=True, end="\n")

    @read("crl/rotate")
    async def rotate(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Rebuild the CRLs of all issuers."""
        await self._rebuild_crls(req.storage, WHOLE)
        return {"success": True}

    @read("crl/rotate-delta")
    async def rotate_delta(self, req: Request, p: NoParams) -> Response:
        """Rebuild the delta CRLs of all issuers."""
        warnings = []
        if (await self.crl_settings(req.storage))["enable_delta"]:
            await self._rebuild_crls(req.storage, DELTA)
        else:
            warnings.append("requested rebuild of delta CRL when delta CRL is not enabled; this is a no-op")
        return Response(data={"success": True}, warnings=warnings)

    @read("config/crl")
    async def read_crl_settings(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the settings for CRLs."""
        return await self.crl_settings(req.storage) | _ENTERPRISE_SETTINGS

    @update("config/crl")
    async def write_crl_settings(self, req: Request, p: CrlFields) -> dict[str, Any]:
        """Update the CRL settings. Omitted settings keep their values."""
        settings = {**await self.crl_settings(req.storage), **{name: getattr(p, name) for name in p.given}}
        _validate_settings(settings)
        for name in _ENTERPRISE_SETTINGS:
            vault_would_reject(f"{name} needs Vault Enterprise", when=req.data.get(name) in (True, "true"))
        req.storage.put(SETTINGS, orjson.dumps({name: settings[name] for name in DEFAULTS}))
        return settings | _ENTERPRISE_SETTINGS

    async def _rebuild_crls(self, storage: ReadView, kind: str) -> None:
        """Rebuild every CRL (``kind`` is ``WHOLE`` or ``DELTA``) that an issuer can sign."""
        authorities = await self.authorities(storage)
        rebuilt = set()
        for issuer in authorities.issuers.values():
            if can_sign_crls(authorities, issuer) and issuer.authority not in rebuilt:
                rebuilt.add(issuer.authority)
                await self.crl(storage, issuer, kind, force=True)

    async def _default_crl_response(self, req: Request, kind: str, *, pem: bool) -> Response:
        """Return the default issuer's CRL, or 204 if there is no default issuer or it cannot sign CRLs."""
        issuer = (await self.authorities(req.storage)).issuer(DEFAULT)
        try:
            der = await self.crl_to_send(req, issuer, kind) if issuer else b""
        except CannotSign:
            der = b""
        return _crl_response(der, pem=pem)

    async def _issuer_crl(self, req: Request, ref: str, kind: str) -> bytes:
        """Return the complete or delta CRL of the issuer ``ref``, in DER."""
        return await self.crl_to_send(req, (await self.authorities(req.storage)).require_issuer(ref), kind)


def _crl_response(der: bytes, *, pem: bool, end: str = "") -> Response:
    """Return a CRL as a raw DER or PEM response, or 204 if ``der`` is empty. ``end`` is appended to PEM."""
    body = (crl_builder.pem(der) + end).encode() if der and pem else der
    return Response(body=body, content_type=_PEM if pem else _DER, status=200 if body else 204)


def _validate_settings(settings: dict[str, Any]) -> None:
    """Raise InvalidRequest for invalid or contradictory settings."""
    seconds = {}
    for name in ("expiry", "ocsp_expiry", "auto_rebuild_grace_period", "delta_rebuild_interval"):
        try:
            seconds[name] = parse_duration(settings[name])
        except ValueError as error:
            raise InvalidRequest(f"given {name} could not be decoded: {error}") from None
        if seconds[name] < 0 or (name == "expiry" and not seconds[name]):
            raise InvalidRequest(f"{name} must be greater than {'' if name == 'expiry' else 'or equal to '}0")
    expiry = settings["expiry"]
    if settings["auto_rebuild"] and seconds["auto_rebuild_grace_period"] >= seconds["expiry"]:
        raise InvalidRequest(
            f"CRL auto-rebuilding grace period ({settings['auto_rebuild_grace_period']}) must be strictly shorter than"
            f" CRL expiry ({expiry}) value when auto-rebuilding of CRLs is enabled"
        )
    if not settings["enable_delta"]:
        return
    if not settings["auto_rebuild"]:
        raise InvalidRequest(
            "Delta CRLs cannot be enabled when auto rebuilding is disabled as the complete CRL is always regenerated!"
        )
    if seconds["delta_rebuild_interval"] >= seconds["expiry"]:
        raise InvalidRequest(
            f"CRL delta rebuild window ({settings['delta_rebuild_interval']}) must be strictly shorter than CRL expiry"
            f" ({expiry}) value when delta CRLs are enabled"
        )
