"""Certificate roles (``certs/NAME``), which define the certificates that may log in, and the ``config`` endpoint."""

from functools import lru_cache
from typing import Annotated, Any, override

from cryptography import x509

from ...common.errors import InvalidRequest, NotFound
from ...common.records import record_class
from ...framework import Context, Engine, Field, NoParams, Params, Request, delete, list_, read, update
from ...framework.clients.http_client import HttpClient
from ...framework.formats.base64text import decode, decode_text
from ...framework.listing import list_response
from ...framework.memo import Memo
from ...framework.params import PageParams
from ...framework.settings import Settings
from ...framework.storage import ReadView
from ...framework.stored_record import later_field
from ...framework.token_params import TokenParams
from ...framework.vault_types import integer_problem
from ...framework.wire import INT, LIMITS, LOWER_NAME, SECONDS
from ..roles import StoredRole
from .chains import is_ca_certificate
from .crls import Crls

_MAX_OCSP_RETRIES = 100


@lru_cache(1000)
def parse_certificates(text: str) -> tuple[x509.Certificate, ...]:
    """Parse PEM certificates, or one base64 certificate without PEM armor. Raises InvalidRequest if malformed."""
    try:
        if "-----BEGIN" not in text:
            return (x509.load_der_x509_certificate(decode("".join(text.split()))),)
        return tuple(x509.load_pem_x509_certificates(text.strip().encode()))
    except ValueError, x509.InvalidVersion, InvalidRequest:
        raise InvalidRequest("failed to parse certificate") from None


@lru_cache(1000)
def trust_anchors(text: str) -> tuple[x509.Certificate, ...]:
    """Return the trust anchors in the ``certificate`` setting of an entry.

    If the first certificate is a leaf, the CAs after it are only its chain. They are excluded, so that other
    certificates they issued are not trusted.
    """
    certificates = parse_certificates(text)
    return (
        certificates
        if is_ca_certificate(certificates[0])
        else tuple(certificate for certificate in certificates if not is_ca_certificate(certificate))
    )


def _cache_size_problem(raw: Any) -> str:
    return integer_problem(raw) or ("" if 2 <= INT.parse(raw or 0) <= 100_000 else "must be between 2 and 100000")


class EntryName(Params):
    name: Annotated[str, Field("Name of the certificate role; not case-sensitive.", LOWER_NAME)]


@record_class(frozen=True, slots=True)
class Entry(StoredRole):
    """A stored certificate role, under ``certs/``."""

    certificate: Annotated[
        str,
        Field(
            "PEM-encoded CA certificates, which may be intermediates, or client certificates. CA "
            "certificates that follow a client certificate are ignored.",
            form_required=True,
        ),
    ] = ""
    allowed_names: Annotated[
        tuple[str, ...],
        Field("If set, the certificate must have one of these common names, DNS names or email addresses.", LIMITS),
    ] = ()
    allowed_common_names: Annotated[tuple[str, ...], Field("Allowed common names. Supports * wildcards.", LIMITS)] = ()
    allowed_dns_sans: Annotated[tuple[str, ...], Field("Allowed DNS SANs. Supports * wildcards.", LIMITS)] = ()
    allowed_email_sans: Annotated[tuple[str, ...], Field("Allowed email SANs. Supports * wildcards.", LIMITS)] = ()
    allowed_uri_sans: Annotated[tuple[str, ...], Field("Allowed URI SANs. Supports * wildcards.", LIMITS)] = ()
    allowed_organizational_units: Annotated[
        tuple[str, ...], Field("Allowed organizational units (OU). Supports * wildcards.", LIMITS)
    ] = ()
    allowed_organizations: Annotated[tuple[str, ...], Field("Organizations (O).", LIMITS)] = later_field(())
    required_extensions: Annotated[
        tuple[str, ...],
        Field("Extensions that the certificate must have, as OID:TEXT or hex:OID:VALUE. Supports * wildcards.", LIMITS),
    ] = ()
    allowed_metadata_extensions: Annotated[
        tuple[str, ...], Field("Extensions, by OID, whose values become metadata of the token.")
    ] = ()
    display_name: Annotated[str, Field("Display name of the tokens. Defaults to the name of the role.")] = ""
    ocsp_enabled: Annotated[bool, Field("If true, check the revocation status of certificates with OCSP.")] = False
    ocsp_ca_certificates: Annotated[
        str,
        Field(
            "Additional PEM-encoded certificates that sign OCSP responses, optionally base64-encoded. If certificate "
            "is a client certificate, put its CA here."
        ),
    ] = ""
    ocsp_servers_override: Annotated[tuple[str, ...], Field("OCSP servers, instead of those in the certificate.")] = ()
    ocsp_fail_open: Annotated[bool, Field("If true, allow the login when no OCSP server responds.")] = False
    ocsp_query_all_servers: Annotated[
        bool, Field("If true, query all OCSP servers, and deny the login if any reports the certificate as revoked.")
    ] = False
    ocsp_this_update_max_age: Annotated[
        int, Field("Maximum age of an OCSP response. 0 accepts a response until it expires.", SECONDS)
    ] = 0
    ocsp_max_retries: Annotated[int, Field("Retries if an OCSP server does not respond; at most 100 are made.")] = (
        later_field(4, ignorable=True)
    )

    @property
    def signers(self) -> tuple[x509.Certificate, ...]:
        """Additional certificates that may sign OCSP responses. Raises InvalidRequest if they cannot be parsed."""
        return parse_certificates(decode_text(self.ocsp_ca_certificates)) if self.ocsp_ca_certificates else ()

    @property
    def ocsp_retries(self) -> int:
        """The number of times to retry an OCSP request: ``ocsp_max_retries``, clamped to the supported range."""
        return min(max(self.ocsp_max_retries, 0), _MAX_OCSP_RETRIES)

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a certificate is missing or cannot be parsed."""
        if not self.certificate:
            raise InvalidRequest("failed to parse certificate")
        parse_certificates(self.certificate)
        self.signers  # noqa: B018  # Raises if they cannot be parsed.


class EntryParams(EntryName, TokenParams, fields_of=Entry, old=("bound_cidrs", "max_ttl", "period", "policies", "ttl")):
    token_ttl: Annotated[int, Field("Initial TTL of tokens.", SECONDS, aliases=("lease",))] = 0


@record_class(frozen=True, slots=True)
class Config(Settings):
    """The stored configuration."""

    disable_binding: Annotated[
        bool, Field("Whether a token can be renewed without the certificate that was used to log in.")
    ] = False
    enable_identity_alias_metadata: Annotated[bool, Field("If true, copy the login metadata to the entity alias.")] = (
        False
    )
    ocsp_cache_size: Annotated[int, Field("Number of OCSP responses to cache.", vault_check=_cache_size_problem)] = 100
    enable_metadata_on_failures: Annotated[
        bool, Field("Accepted for Vault compatibility and ignored. The reason for a failed login is in the server log.")
    ] = later_field(False, ignorable=True)
    role_cache_size: Annotated[
        int, Field("Accepted for Vault's clients; ignored. Entries are always kept in memory.")
    ] = later_field(0, ignorable=True)


class ConfigParams(Params, fields_of=Config):
    pass


class CrlName(Params):
    name: Annotated[str, Field("Name of the revocation list; not case-sensitive.", LOWER_NAME)]


class CrlParams(CrlName):
    crl: Annotated[str, Field("The CRL, in PEM or DER format. PEM data can contain several CRLs.")] = ""
    url: Annotated[str, Field("URL from which to fetch the CRL.")] = ""


class Entries(Engine):
    """Endpoints for certificate roles, CRLs and the configuration."""

    _entry_cache = Memo(lambda key, raw: Entry.load(raw), 1000)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self.client = HttpClient()
        self.crls = Crls(context, self.client)

    @override
    async def cleanup(self) -> None:
        await self.crls.close()
        await self.client.close()

    async def get_entry(self, storage: ReadView, name: str) -> Entry | None:
        """Return the certificate role ``name``, or None if it does not exist."""
        raw = await storage.get(f"cert/{name}")
        return None if raw is None else self._entry_cache(f"{self.context.uuid}/{name}", raw)

    async def get_config(self, storage: ReadView) -> Config:
        """Return the mount's configuration, or the defaults if none is stored."""
        raw = await storage.get("config")
        return Config() if raw is None else Config.load(raw)

    @read("config")
    async def read_config(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Read the configuration."""
        return (await self.get_config(req.storage)).wire()

    @update("config")
    async def write_config(self, req: Request, p: ConfigParams) -> None:
        """Update the configuration. Settings that are omitted keep their values."""
        req.storage.put("config", (await self.get_config(req.storage)).changed(p).dump())

    @list_("certs")
    async def list_entries(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the certificate roles."""
        return await list_response(req, "cert/", p)

    @read("certs/{name}")
    async def read_entry(self, req: Request, p: EntryName) -> dict[str, Any]:
        """Read a certificate role."""
        entry = await self.get_entry(req.storage, p.name)
        if entry is None:
            raise NotFound
        return entry.wire() | {"display_name": entry.display_name or p.name}

    @update("certs/{name}")
    async def write_entry(self, req: Request, p: EntryParams) -> None:
        """Create or update a certificate role. Settings that are omitted keep their values."""
        entry = await self.get_entry(req.storage, p.name) or Entry()
        req.storage.put(f"cert/{p.name}", entry.changed(p, req.data).dump())

    @delete("certs/{name}", loses="nothing")
    async def delete_entry(self, req: Request, p: EntryName) -> None:
        """Delete a certificate role. Existing tokens remain valid, but cannot be renewed."""
        req.storage.delete(f"cert/{p.name}")

    @list_("crls")
    async def list_crls(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the CRLs."""
        return await list_response(req, "crl/", p)

    @read("crls/{name}")
    async def read_crl(self, req: Request, p: CrlName) -> dict[str, Any]:
        """Read the serial numbers that a CRL revokes."""
        crl = await self.crls.require(req.storage, p.name)
        data: dict[str, Any] = {"serials": {serial: {} for serial in sorted(crl.serials)}}
        return data | {"cdp": {"url": crl.url}} if crl.url else data

    @update("crls/{name}", external=True)
    async def write_crl(self, req: Request, p: CrlParams) -> None:
        """Create or replace a CRL. If both ``crl`` and ``url`` are set, updates are fetched from the URL."""
        if not (p.crl or p.url):
            raise InvalidRequest("one of 'crl' or 'url' must be provided")
        await self.crls.write(req.storage, p.name, p.crl, p.url)

    @delete("crls/{name}", loses="details")
    async def delete_crl(self, req: Request, p: CrlName) -> None:
        """Delete a CRL. The certificates on it can log in again."""
        await self.crls.delete(req.storage, p.name)
