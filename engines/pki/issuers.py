"""``issuers``, ``issuer/REF`` and ``config/issuers``: the issuers of a mount, and the default issuer."""

from dataclasses import field, replace
from typing import Annotated, Any

from ...common.clock import rfc3339
from ...common.errors import InvalidRequest, existing
from ...framework.formats.jsontext import dumps
from ...framework.messages import Request, Response
from ...framework.params import Field, NoParams, PageParams, Params
from ...framework.routes import delete, list_, patch, read, update
from .aia import Urls
from .authorities import CRL_SIGNING, DEFAULT, ISSUING, USAGES, Authorities, Issuer, without_crl_signing
from .ca_generation import CaGenerationBase, check_name
from .conditional_requests import conditional
from .fields import PathIssuer
from .signature_algorithms import named_algorithm
from .urls import check_urls

URL_FIELDS = ("issuing_certificates", "crl_distribution_points", "delta_crl_distribution_points", "ocsp_servers")


class IssuerFields(PathIssuer):
    issuer_name: Annotated[str, Field("Name of the issuer. Empty means no name.")] = ""
    leaf_not_after_behavior: Annotated[str, Field(
        "What to do if a certificate would expire after the issuer: err (reject), always_enforce_err "
        "(also reject intermediate CA certificates), truncate (shorten) or permit.",
    )] = "err"  # fmt: skip
    manual_chain: Annotated[
        list[str], Field("Names or ids of the issuers in the chain, this issuer first. Empty means automatic.")
    ] = field(default_factory=list)
    usage: Annotated[
        list[str], Field(f"What the issuer may be used for: {', '.join(USAGES)}.", response_type="string")
    ] = field(default_factory=lambda: list(USAGES))
    revocation_signature_algorithm: Annotated[
        str, Field("Signature algorithm for CRLs, such as SHA256WithRSAPSS. Empty means the default of the key.")
    ] = ""
    issuing_certificates: Annotated[
        list[str], Field("URLs of the issuer's certificate. An issuer without any URLs uses those of the mount.")
    ] = field(default_factory=list)
    crl_distribution_points: Annotated[list[str], Field("URLs of the issuer's CRL.")] = field(default_factory=list)
    delta_crl_distribution_points: Annotated[list[str], Field("URLs of the issuer's delta CRL.")] = field(
        default_factory=list
    )
    ocsp_servers: Annotated[list[str], Field("URLs of the issuer's OCSP servers.")] = field(default_factory=list)
    enable_aia_url_templating: Annotated[
        bool, Field("Fill in {{issuer_id}}, {{cluster_path}} and {{cluster_aia_path}} in these URLs.")
    ] = False


class Defaults(Params):
    default: Annotated[str, Field("Name or id of the default issuer.")] = ""
    default_follows_latest_issuer: Annotated[bool, Field("Make each new issuer with a key the default.")] = False


class SetupCa(Params):
    issuer_ref: Annotated[str, Field("Name or id of the issuer. Empty means none.")]


class IssuerRoutes(CaGenerationBase):
    @list_("issuers", auth=False)
    async def list_issuers(self, req: Request, p: PageParams) -> dict[str, Any]:
        """List the issuers."""
        authorities = await self.authorities(req.storage)
        ids = existing(sorted(id_ for id_ in authorities.issuers if id_ > p.after)[: p.limit if p.limit > 0 else None])
        key_info = {
            id_: {
                "is_default": id_ == authorities.default_issuer, "issuer_name": issuer.name, "key_id": issuer.key_id,
                "serial_number": issuer.serial,
            }
            for id_ in ids
            for issuer in [authorities.issuers[id_]]
        }  # fmt: skip
        return {"keys": ids, "key_info": key_info}

    @read("issuer/{issuer_ref}")
    async def read_issuer(self, req: Request, p: PathIssuer) -> dict[str, Any]:
        """Show an issuer."""
        authorities = await self.authorities(req.storage)
        return describe_issuer(authorities, authorities.require_issuer(p.issuer_ref))

    @update("issuer/{issuer_ref}")
    async def write_issuer(self, req: Request, p: IssuerFields) -> Response:
        """Replace the settings of an issuer. Omitted settings are reset to their defaults."""
        return await self._update_issuer(req, p, set(IssuerFields.specs))

    @patch("issuer/{issuer_ref}")
    async def patch_issuer(self, req: Request, p: IssuerFields) -> Response:
        """Update the settings of an issuer. Omitted settings keep their values."""
        return await self._update_issuer(req, p, set(p.given))

    @delete("issuer/{issuer_ref}")
    async def delete_issuer(self, req: Request, p: PathIssuer) -> Response:
        """Delete an issuer, but not its key. Its certificates stay valid, but its CRL is no longer updated."""
        authorities = await self.authorities(req.storage)
        issuer = authorities.issuer(p.issuer_ref)
        if issuer is None:
            return Response(status=200)
        self.save_authorities(req.storage, authorities.without_issuer(issuer))
        await self.remember_deleted(req.storage, [issuer])
        if issuer.id != authorities.default_issuer:
            return Response(status=200)
        return Response(
            warnings=[
                f"Deleted issuer {issuer.id} (via issuer_ref {p.issuer_ref}); this was configured as the default"
                " issuer. Operations without an explicit issuer will not work until a new default is configured."
            ]
        )

    @read("issuer/{issuer_ref}/json", auth=False)
    @conditional()
    async def show_json(self, req: Request, p: PathIssuer) -> dict[str, Any]:
        """Show the certificate of an issuer and its chain (no token needed).

        chain_revoked is present if a PKI mount of this namespace or a parent has revoked the issuer, or a CA above it.
        """
        authorities = await self.authorities(req.storage)
        issuer = authorities.require_issuer(p.issuer_ref)
        data = describe_issuer(authorities, issuer)
        public = {name: data[name] for name in ("ca_chain", "certificate", "issuer_id", "issuer_name")}
        return public | {"chain_revoked": True} if await self.is_chain_revoked(issuer) else public

    @read("issuer/{issuer_ref}/der", auth=False)
    @conditional()
    async def show_der(self, req: Request, p: PathIssuer) -> Response:
        """Show the certificate of an issuer in DER (no token needed)."""
        issuer = (await self.authorities(req.storage)).require_issuer(p.issuer_ref)
        return Response(body=issuer.der, content_type="application/pkix-cert")

    @read("issuer/{issuer_ref}/pem", auth=False)
    @conditional()
    async def show_pem(self, req: Request, p: PathIssuer) -> Response:
        """Show the certificate of an issuer in PEM (no token needed)."""
        try:
            issuer = (await self.authorities(req.storage)).require_issuer(p.issuer_ref)
        except InvalidRequest as error:
            # As in Vault. Terraform creates a deleted root again only if it gets this status with this message.
            error.response = Response(status=500, body=dumps({"errors": [str(error)]}) + b"\n")
            raise
        return Response(body=f"{issuer.pem}\n".encode(), content_type="application/pem-certificate-chain")

    @read("config/issuers")
    async def read_defaults(self, req: Request, p: NoParams) -> dict[str, Any]:
        """Show which issuer is the default."""
        return describe_default_issuer(await self.authorities(req.storage))

    @update("config/issuers")
    async def write_defaults(self, req: Request, p: Defaults) -> Response:
        """Set the default issuer."""
        authorities, warnings = set_default(await self.authorities(req.storage), p.default)
        if "default_follows_latest_issuer" in p.given:
            authorities = replace(authorities, follows=p.default_follows_latest_issuer)
        self.save_authorities(req.storage, authorities)
        return Response(data=describe_default_issuer(authorities), warnings=warnings)

    @update("config/setup-ca", sudo=True, not_in_vault=True)
    async def write_setup_ca(self, req: Request, p: SetupCa) -> None:
        """Name the CA of caveau setup, which issues the server's certificate whichever issuer is the default.

        The server renews that CA automatically. Without one, the default issuer signs the server's certificate.
        """
        authorities = await self.authorities(req.storage)
        issuer = authorities.signer(p.issuer_ref, self.clock.time())[0] if p.issuer_ref else None
        self.save_setup_issuer(req.storage, issuer.id if issuer else "")

    async def _update_issuer(self, req: Request, p: IssuerFields, names: set[str]) -> Response:
        """Apply the fields in ``names`` from ``p`` to the issuer, save it, and return the response."""
        authorities = await self.authorities(req.storage)
        issuer = apply_issuer_changes(authorities, authorities.require_issuer(p.issuer_ref, InvalidRequest), p, names)
        authorities = authorities.with_issuer(issuer)
        self.save_authorities(req.storage, authorities)
        return Response(data=describe_issuer(authorities, issuer), warnings=pss_warnings(issuer))


def pss_warnings(issuer: Issuer) -> list[str]:
    """Return a warning if the issuer signs CRLs with RSA-PSS."""
    if not issuer.revocation_signature_algorithm.endswith("PSS"):
        return []
    return ["This issuer signs CRLs with RSA-PSS. Its OCSP responses are signed with PKCS#1 v1.5."]


def apply_issuer_changes(authorities: Authorities, issuer: Issuer, p: IssuerFields, names: set[str]) -> Issuer:
    """Return ``issuer`` with the values of ``p`` for the fields in ``names``. Raises InvalidRequest."""
    changes: dict[str, Any] = {}
    if "issuer_name" in names:
        changes["name"] = check_name("issuer", p.issuer_name, authorities.issuer_names, issuer.id)
    if "leaf_not_after_behavior" in names:
        if p.leaf_not_after_behavior not in ("err", "always_enforce_err", "truncate", "permit"):
            raise InvalidRequest(
                "Unknown value for field `leaf_not_after_behavior`. Possible values are `err`, `always_enforce_err`,"
                " `truncate`, and `permit`."
            )
        changes["leaf_not_after_behavior"] = p.leaf_not_after_behavior
    if "usage" in names:
        if not set(p.usage) <= set(USAGES):
            raise InvalidRequest(
                f"Unable to parse specified usages: [{' '.join(p.usage)}] - valid values are {','.join(USAGES)}"
            )
        if issuer.revoked and ISSUING in p.usage:
            raise InvalidRequest(
                "This issuer was revoked; unable to modify its usage to include certificate signing again"
            )
        if CRL_SIGNING in p.usage and "usage" in p.given and not issuer.may_sign_crls:
            raise InvalidRequest(
                "cannot enable the usage crl-signing: the certificate of this issuer lacks the key usage cRLSign"
            )
        usage = tuple(name for name in USAGES if name in p.usage)
        changes["usage"] = usage if issuer.may_sign_crls else without_crl_signing(usage)
    if "revocation_signature_algorithm" in names:
        algorithm_name = ""
        if p.revocation_signature_algorithm and issuer.key_id in authorities.keys:
            algorithm_name = named_algorithm(
                authorities.keys[issuer.key_id].public, p.revocation_signature_algorithm
            ).name
        changes["revocation_signature_algorithm"] = algorithm_name
    if "manual_chain" in names:
        changes["manual_chain"] = _resolve_manual_chain(authorities, issuer, p.manual_chain)
    if {*URL_FIELDS, "enable_aia_url_templating"} & names:
        changes["urls"] = _apply_url_changes(issuer.urls or Urls(), p, names)
    return replace(issuer, **changes)


def _resolve_manual_chain(authorities: Authorities, issuer: Issuer, refs: list[str]) -> tuple[str, ...]:
    """Resolve ``manual_chain`` references to issuer IDs. Raises InvalidRequest unless it starts with ``issuer``."""
    try:
        chain = [issuer if ref == "self" else authorities.require_issuer(ref) for ref in refs]
    except InvalidRequest as error:
        raise InvalidRequest(f"manual_chain: {error}") from None
    if chain and chain[0].id != issuer.id:
        raise InvalidRequest(
            f"expected first cert in chain to be a self-reference, but was: {refs[0][:128]}/{chain[0].id}"
        )
    if len({ca.id for ca in chain}) < len(chain):
        raise InvalidRequest("manual_chain names an issuer twice")
    return tuple(ca.id for ca in chain)


def _apply_url_changes(urls: Urls, p: IssuerFields, names: set[str]) -> Urls | None:
    """Return the issuer's own URLs after the change, or None if it has none. Raises InvalidRequest."""
    changes: dict[str, Any] = {name: tuple(getattr(p, name)) for name in URL_FIELDS if name in names}
    if "enable_aia_url_templating" in names:
        changes["templates"] = p.enable_aia_url_templating
    urls = replace(urls, **changes)
    check_urls(urls)
    return urls if any(getattr(urls, name) for name in URL_FIELDS) else None


def describe_issuer(authorities: Authorities, issuer: Issuer) -> dict[str, Any]:
    """Return the response data for an issuer."""
    urls = issuer.urls or Urls()
    data: dict[str, Any] = {
        "ca_chain": [ca.pem + "\n" for ca in authorities.chain(issuer)],
        "certificate": issuer.pem + "\n",
        "issuer_id": issuer.id,
        "issuer_name": issuer.name,
        "key_id": issuer.key_id,
        "leaf_not_after_behavior": issuer.leaf_not_after_behavior,
        "manual_chain": issuer.manual_chain or None,
        "revocation_signature_algorithm": issuer.revocation_signature_algorithm,
        "revoked": bool(issuer.revoked),
        "usage": ",".join(issuer.usage),
        **{name: getattr(urls, name) for name in URL_FIELDS},
        "enable_aia_url_templating": urls.templates,
    }
    if issuer.revoked:
        data |= {"revocation_time": int(issuer.revoked), "revocation_time_rfc3339": rfc3339(issuer.revoked)}
    return data


def describe_default_issuer(authorities: Authorities) -> dict[str, Any]:
    return {"default": authorities.default_issuer, "default_follows_latest_issuer": authorities.follows}


def set_default(authorities: Authorities, ref: str) -> tuple[Authorities, list[str]]:
    """Make the issuer ``ref`` the default. Also returns warnings. Raises InvalidRequest."""
    if ref in ("", DEFAULT):
        raise InvalidRequest("Invalid issuer specification; must be non-empty and can't be 'default'.")
    try:
        issuer = authorities.require_issuer(ref)
    except InvalidRequest as error:
        raise InvalidRequest(f"Error resolving issuer reference: {error}") from None
    warnings = [] if issuer.key_id else [
        "This selected default issuer has no key associated with it. Some operations like issuing certificates and"
        " signing CRLs will be unavailable with the requested default issuer until a key is imported or the default"
        " issuer is changed."
    ]  # fmt: skip
    return replace(authorities, default_issuer=issuer.id), warnings
