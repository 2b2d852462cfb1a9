"""``certs``, ``cert/SERIAL``, ``ca`` and ``ca_chain``: issued certificates, and that of the default issuer."""

from typing import Annotated, Any

from cryptography import x509
from cryptography.x509.oid import NameOID

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, NotFound, existing
from ...framework.concurrency.cooperative_yield import CooperativeYield
from ...framework.leniency import vault_would_reject
from ...framework.memo import Memo
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, PageParams, Params
from ...framework.recent_cache import IDLE_SECONDS
from ...framework.routes import list_, read
from ...framework.vault_types import serial_problem
from . import crl_builder, pem
from .apple_profile import CONTENT_TYPE, build_profile
from .authorities import DEFAULT, Issuer
from .conditional_requests import conditional
from .crl_store import DELTA, WHOLE, CrlStore
from .keypairs import PublicKey, key_type_and_bits
from .lenient_der import load_certificate
from .revocation_store import parse_certificate
from .store import CERTIFICATES, REVOKED, storage_name

_DER, _PEM = "application/pkix-cert", "application/pem-certificate-chain"


class Serial(Params):
    serial: Annotated[str, Field("Serial number in hexadecimal, with : or - between the bytes.")]


class CertRoutes(CrlStore):
    @list_("certs")
    async def list_certificates(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the serial numbers of the certificates that were issued."""
        return {"keys": await self._list_serials(req, CERTIFICATES, p)}

    @list_("certs/revoked")
    async def list_revoked(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the serial numbers of the certificates that were revoked."""
        return {"keys": await self._list_serials(req, REVOKED, p)}

    @list_("certs/detailed", not_in_vault=True)
    async def list_detailed(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the certificates that were issued, with names and times."""
        serials = await self._list_serials(req, CERTIFICATES, p)
        key_info, yielder = {}, CooperativeYield()
        for serial in serials:
            await yielder.maybe_yield()  # Listing 100,000 certificates takes half a minute.
            if (der := await self.stored_der(req.storage, serial)) is not None:
                key_info[serial] = _summaries(serial, der)
        return {"keys": serials, "key_info": key_info}

    @read("cert/ca", auth=False)
    @conditional()
    async def read_default(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the certificate of the default issuer (no token needed)."""
        issuer = (await self.authorities(req.storage)).require_issuer(DEFAULT, InvalidRequest)  # as in Vault
        return _certificate_data(issuer.der)

    @read("listener/cert/ca", auth=False, not_in_vault=True)
    async def read_listener_certificate(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the CA that signs the server's own certificate (no token needed)."""
        return _certificate_data(_required(await self._requested_chain(req))[0].der)

    @read("cert/ca_chain", auth=False)
    @read("listener/cert/ca_chain", auth=False, not_in_vault=True)
    async def read_default_chain(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the certificate chain of the default issuer, or of the one that signs the server's own certificate (no
        token needed)."""
        issuers = _required(await self._requested_chain(req))
        chain = "\n".join(ca.pem for ca in issuers)
        return {**_certificate_data(issuers[0].der), "ca_chain": chain, "certificate": chain}

    @read("cert/crl", auth=False)
    @conditional(WHOLE)
    async def read_default_crl(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the CRL of the default issuer (no token needed)."""
        issuer = (await self.authorities(req.storage)).require_issuer(DEFAULT)
        return _pem_data(crl_builder.pem(await self.crl_to_send(req, issuer, WHOLE)))

    @read("cert/delta-crl", auth=False)
    @conditional(DELTA)
    async def read_default_delta(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show the delta CRL of the default issuer (no token needed)."""
        issuer = (await self.authorities(req.storage)).require_issuer(DEFAULT)
        return _pem_data(crl_builder.pem(await self.crl_to_send(req, issuer, DELTA)))

    @read("cert/{serial:segment}", auth=False)
    async def read_certificate(self, req: Request, p: Serial) -> dict[str, Any]:
        """Show a certificate, and whether it was revoked (no token needed)."""
        der = await self.stored_der(req.storage, p.serial)
        if der is None:
            raise NotFound
        if problem := serial_problem(p.serial):
            vault_would_reject(f"the serial number {problem}")
        certificate = parse_certificate(der)
        if certificate is None or (revocation := await self.revocation_of(req.storage, certificate)) is None:
            return _certificate_data(der)
        issuers = (await self.authorities(req.storage)).issuers_of_certificate(certificate)
        issuers.sort(key=lambda issuer: issuer.authority != revocation.authority)
        return {**_certificate_data(der, revocation.time), **({"issuer_id": issuers[0].id} if issuers else {})}

    @read("cert/{serial:segment}/raw", auth=False)
    async def read_der(self, req: Request, p: Serial) -> Response:
        """Show a certificate in DER (no token needed)."""
        der = await self.stored_der(req.storage, p.serial)
        return _raw_response(der or b"", _DER)

    @read("cert/{serial:segment}/raw/pem", auth=False)
    async def read_pem(self, req: Request, p: Serial) -> Response:
        """Show a certificate in PEM (no token needed)."""
        der = await self.stored_der(req.storage, p.serial)
        return _raw_response(pem.encode(der).encode() if der else b"", _PEM)

    @read("ca", auth=False)
    @read("cert/ca/raw", auth=False, hidden=True)
    @conditional()
    async def read_ca(self, req: Request, p: NoParams) -> Response:
        """Show the certificate of the default issuer in DER (no token needed)."""
        issuer = (await self.authorities(req.storage)).issuer(DEFAULT)
        return _raw_response(issuer.der if issuer else b"", _DER)

    @read("ca/pem", auth=False)
    @read("cert/ca/raw/pem", auth=False, hidden=True)
    @conditional()
    async def read_ca_pem(self, req: Request, p: NoParams) -> Response:
        """Show the certificate of the default issuer in PEM (no token needed)."""
        issuer = (await self.authorities(req.storage)).issuer(DEFAULT)
        return _raw_response(issuer.pem.encode() if issuer else b"", _PEM)

    @read("listener/ca", auth=False, not_in_vault=True)
    async def read_listener_ca(self, req: Request, p: NoParams) -> Response:
        """Show the CA that signs the server's own certificate in DER (no token needed)."""
        issuer = await self.listener_issuer(req.storage)
        return _raw_response(issuer.der if issuer else b"", _DER)

    @read("listener/ca/pem", auth=False, not_in_vault=True)
    async def read_listener_ca_pem(self, req: Request, p: NoParams) -> Response:
        """Show the CA that signs the server's own certificate in PEM (no token needed)."""
        issuer = await self.listener_issuer(req.storage)
        return _raw_response(issuer.pem.encode() if issuer else b"", _PEM)

    @read("ca/profile", "listener/ca/profile", auth=False, not_in_vault=True)
    async def read_profile(self, req: Request, p: NoParams) -> Response:
        """Show a configuration profile for Apple devices with the certificate of the default issuer, or of the one that
        signs the server's own certificate (no token needed)."""
        chain = [ca.der for ca in await self._requested_chain(req)]
        return _raw_response(build_profile(chain) if chain else b"", CONTENT_TYPE)

    @read("ca_chain", auth=False)
    @read("listener/ca_chain", auth=False, not_in_vault=True)
    async def read_chain(self, req: Request, p: NoParams) -> Response:
        """Show the certificate chain in PEM of the default issuer, or of the one that signs the server's own
        certificate (no token needed)."""
        return _raw_response("\n".join(ca.pem for ca in await self._requested_chain(req)).encode(), _DER)

    async def _requested_chain(self, req: Request) -> tuple[Issuer, ...]:
        authorities = await self.authorities(req.storage)
        is_for_listener = req.path.startswith("listener/")
        issuer = await self.listener_issuer(req.storage) if is_for_listener else authorities.issuer(DEFAULT)
        return authorities.chain(issuer) if issuer else ()

    async def _list_serials(self, req: Request, prefix: str, p: PageParams) -> list[str]:
        """Return one page of the serial numbers stored under ``prefix``, in colon-separated form."""
        names = existing(await req.storage.list(prefix, storage_name(p.after), max(p.limit, 0)))
        return [name.replace("-", ":") for name in names]


def _raw_response(body: bytes, content_type: str) -> Response:
    """Return a response with ``body`` as its content, or 204 if it is empty."""
    return Response(body=body, content_type=content_type, status=200 if body else 204)


def _certificate_data(der: bytes, revoked: float = 0) -> dict[str, Any]:
    """Return the response data for a certificate. ``revoked`` is its revocation time, or 0."""
    key_id = _authority_key_id(der)
    return _pem_data(pem.encode(der), revoked) | ({"authority_key_id": key_id} if key_id else {})


def _authority_key_id(der: bytes) -> str:
    """Return the certificate's authority key identifier in hexadecimal, or an empty string if it has none."""
    try:
        extensions = load_certificate(der).extensions
        identifier = extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value.key_identifier
    except x509.ExtensionNotFound, ValueError:
        return ""
    return (identifier or b"").hex(":")


def _pem_data(text: str, revoked: float = 0) -> dict[str, Any]:
    """Return the response data of ``cert/...`` for a PEM certificate or CRL. ``revoked`` is the revocation time, or
    0.
    """
    return {
        "certificate": text, "revocation_time": int(revoked),
        "revocation_time_rfc3339": rfc3339(revoked) if revoked else "",
    }  # fmt: skip


def _certificate_summary(der: bytes) -> dict[str, Any]:
    """Return a certificate's common name, DNS names, issuer, key type and size, and validity period."""
    certificate = load_certificate(der)
    common_names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    try:
        sans = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        hosts = sans.get_values_for_type(x509.DNSName)
    except x509.ExtensionNotFound, ValueError:
        hosts = []
    key = certificate.public_key()  # Any type or size is possible if a foreign certificate was revoked.
    type_, bits = key_type_and_bits(key) if isinstance(key, PublicKey) else ("unknown", 0)
    return {
        "common_name": common_names[-1].value if common_names else "",
        "dns_names": hosts,
        "issuer": certificate.issuer.rfc4514_string(),
        "key_bits": bits,
        "key_type": type_,
        "not_after": rfc3339(certificate.not_valid_after_utc.timestamp()),
        "not_before": rfc3339(certificate.not_valid_before_utc.timestamp()),
    }


_summaries = Memo(lambda _, der: _certificate_summary(der), idle_seconds=IDLE_SECONDS)


def _required(chain: tuple[Issuer, ...]) -> tuple[Issuer, ...]:
    if not chain:
        raise InvalidRequest("no default issuer currently configured")
    return chain
