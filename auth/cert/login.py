"""Login with the client certificate of the TLS connection."""

from base64 import b64decode
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Annotated, Any, override

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes

from ...common.errors import InvalidRequest, PermissionDenied
from ...framework import Auth, Context, Field, Params, Request, Response, update
from ...framework.storage import ReadView
from ...framework.wire import LOWER_NAME
from .certs import Entries, Entry, parse_certificates, trust_anchors
from .chains import build_chain
from .matching import certificate_metadata, matches_constraints
from .ocsp import OcspChecker

_UNTRUSTED_MESSAGE = "invalid certificate or no client certificate supplied"
_NO_MATCH_MESSAGE = "no chain matching all constraints could be found for this login certificate"


class LoginParams(Params):
    name: Annotated[
        str, Field("Name of the certificate role to authenticate against. Defaults to trying all roles.", LOWER_NAME)
    ] = ""


class CertLogins(Entries):
    """Log in with a TLS client certificate."""

    client_certificates = True

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._ocsp = OcspChecker(self.client, self.clock)

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in with the TLS client certificate of the connection."""
        certificates = _client_certificates(req)
        name, entry = await self._find_matching_entry(req, certificates, p.name)
        if not entry.settings.allows(req.remote_address):
            raise PermissionDenied
        settings = await self.get_config(req.storage)
        meta = certificate_metadata(certificates[0], entry.allowed_metadata_extensions)
        return Response(
            auth=entry.settings.auth(
                req.remote_address,
                display_name=entry.display_name or name,
                meta={**meta, "cert_name": name},
                alias_name=meta["common_name"],
                alias_meta=meta if settings.enable_identity_alias_metadata else {},
                internal={"name": name, "certificate": _fingerprint(certificates[0])},
            )
        )

    @override
    async def login_role(self, req: Request, p: LoginParams) -> str:
        """Return the certificate role that a login names, or else the first role that trusts the client certificate and
        whose constraints it meets. Returns an empty string if none matches.
        """
        if p.name:
            return p.name
        certificates = _client_certificates(req)
        async for name, entry, _ in self._iter_trusting_entries(req, certificates):
            if matches_constraints(certificates[0], entry):
                return name
        return ""

    def login_account(self, internal: Mapping[str, Any]) -> tuple[str, ...]:
        return (internal.get("name", ""),)

    async def has_account(self, storage: ReadView, account: tuple[str, ...]) -> bool:
        return await self.get_entry(storage, account[0]) is not None

    async def account_policies(
        self, storage: ReadView, account: tuple[str, ...], issued: Collection[str]
    ) -> Sequence[str] | None:
        entry = await self.get_entry(storage, account[0])
        return None if entry is None else entry.settings.token_policies

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        """Return ``auth`` with the certificate role's current TTLs for a token renewal. Raises InvalidRequest if the
        role was deleted or its policies have changed.

        Unless ``disable_binding`` is set, the client must present the certificate it logged in with, which is validated
        again.
        """
        if not (await self.get_config(req.storage)).disable_binding:
            certificates = _client_certificates(req)
            if not _is_login_certificate(certificates[0], auth.internal):
                raise InvalidRequest(
                    "the token was issued for a different certificate from the one presented on this connection"
                )
            await self._find_matching_entry(req, certificates, auth.internal["name"])
        entry = await self.get_entry(req.storage, auth.internal["name"])
        if entry is None:
            raise InvalidRequest("the certificate role of this token has been deleted, so the token cannot be renewed")
        return entry.settings.renewed(auth)

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        """Convert the data of a token migrated from Vault or OpenBao to what a renewal needs: the role name, and the
        key IDs (and, if necessary, serial number) that identify the login certificate.
        """
        ids = {name: b64decode(internal.get(name, "")).hex(":") for name in ("subject_key_id", "authority_key_id")}
        number = {} if ids["subject_key_id"] else {"serial_number": meta.get("serial_number", "")}
        return {"name": meta.get("cert_name", ""), "properties": ids | number}

    async def _find_matching_entry(
        self, req: Request, certificates: Sequence[x509.Certificate], role_name: str
    ) -> tuple[str, Entry]:
        """Return the name and entry of the first role that trusts the client's chain and whose constraints it meets.

        Also checks CRLs and OCSP. If ``role_name`` is set, only that role is tried. Raises InvalidRequest if none
        matches.
        """
        certificate, is_trusted = certificates[0], False
        async for name, entry, path in self._iter_trusting_entries(req, certificates, role_name):
            is_trusted = True
            if not matches_constraints(certificate, entry) or await self.crls.is_revoked(req.storage, path):
                continue
            if entry.ocsp_enabled and (issuer := _ocsp_issuer(path, entry)) is not None:
                cache_size = (await self.get_config(req.storage)).ocsp_cache_size
                await self._ocsp.check(certificate, issuer, entry, cache_size)
            return name, entry
        raise InvalidRequest(_NO_MATCH_MESSAGE if is_trusted else _UNTRUSTED_MESSAGE)

    async def _iter_trusting_entries(
        self, req: Request, certificates: Sequence[x509.Certificate], role_name: str = ""
    ) -> AsyncIterator[tuple[str, Entry, Sequence[x509.Certificate]]]:
        """Yield the name, entry and verified chain for each role that trusts the client's certificate.

        Roles that pin the certificate itself come before those for its CA, which may grant different policies.
        """
        certificate, *intermediates = certificates
        now = datetime.fromtimestamp(self.clock.time(), UTC)
        names = [role_name] if role_name else await req.storage.list("cert/")
        entries = [(name, entry) for name in names if (entry := await self.get_entry(req.storage, name)) is not None]
        for name, entry in sorted(entries, key=lambda item: certificate not in trust_anchors(item[1].certificate)):
            if path := build_chain(certificate, intermediates, trust_anchors(entry.certificate), now):
                yield name, entry, path


def _ocsp_issuer(path: Sequence[x509.Certificate], entry: Entry) -> x509.Certificate | None:
    """Return the issuer to name in OCSP requests, or None if the check should be skipped.

    An entry that pins a single certificate need not include its CA. Raises InvalidRequest if the issuer is unknown,
    unless ``ocsp_fail_open`` is set.
    """
    if len(path) > 1:
        return path[1]
    if path[0].issuer == path[0].subject:
        return None  # A self-signed certificate has no CA that could revoke it.
    for signer in (*parse_certificates(entry.certificate), *entry.signers):
        with suppress(InvalidSignature, ValueError, TypeError):
            path[0].verify_directly_issued_by(signer)
            return signer
    if entry.ocsp_fail_open:
        return None
    raise InvalidRequest("ocsp_enabled needs the certificate of the CA: add it to ocsp_ca_certificates")


def _client_certificates(req: Request) -> list[x509.Certificate]:
    """Return the client's certificates, leaf first. Raises InvalidRequest if they are missing or malformed."""
    if not req.peer_certificates:
        raise InvalidRequest("no client certificate found")
    try:
        return [x509.load_der_x509_certificate(der) for der in req.peer_certificates]
    except ValueError, x509.InvalidVersion:
        raise InvalidRequest(_UNTRUSTED_MESSAGE) from None


def _fingerprint(certificate: x509.Certificate) -> str:
    return certificate.fingerprint(hashes.SHA256()).hex()


def _is_login_certificate(certificate: x509.Certificate, internal: Mapping[str, Any]) -> bool:
    """Return whether this is the certificate that a token was issued for.

    Migrated tokens have no fingerprint, so their key IDs or serial number are compared instead.
    """
    if "certificate" in internal:
        return bool(_fingerprint(certificate) == internal["certificate"])
    properties = certificate_metadata(certificate, ())
    return all(properties[name] == value for name, value in internal["properties"].items())
