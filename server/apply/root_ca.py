"""Reconciles a declared root CA with the issuers that a PKI mount already has."""

from collections.abc import Mapping
from typing import Any, Final, override

from ...common.clock import system_time
from .api import Api, ApiError
from .entry import Data
from .objects import CreateOnceResource

_COMPARABLE_FIELDS: Final = frozenset({"common_name", "issuer_name", "key_bits", "key_type", "ttl"})
"""With any other field, such as a name constraint, an existing CA might lack something that the file requires."""
_ISSUER_SETTINGS: Final = (
    "crl_distribution_points", "delta_crl_distribution_points", "enable_aia_url_templating", "issuing_certificates",
    "leaf_not_after_behavior", "manual_chain", "ocsp_servers", "revocation_signature_algorithm", "usage",
)  # fmt: skip
"""The fields that a write to an issuer resets if they are omitted."""


class RootCaResource(CreateOnceResource):
    """A root CA with an ``issuer_name``. A matching CA that has no name yet is given the name instead of a duplicate.

    A CA that has another name is never reused, because changing ``issuer_name`` is how files rotate a root.
    ``claims`` maps the IDs of unnamed issuers to the names that they will get, so that two entries never share one.
    """

    def __init__(self, api: Api, path: str, mount: str, fields: Mapping[str, Any], claims: dict[str, str]) -> None:
        super().__init__(api, path, f"{mount}/issuer/{fields['issuer_name']}")
        self._mount, self._fields, self._claims = mount, fields, claims

    @override
    async def read(self) -> Data | None:
        return await super().read() or await self._find_unnamed_issuer()

    async def _find_unnamed_issuer(self) -> Data | None:
        """Return an unnamed issuer that matches the declared fields, preferring the mount's default, or None."""
        if not self._fields.keys() <= _COMPARABLE_FIELDS:
            return None
        # Listing issuers and reading their certificates needs no permission, so a token that may only generate a CA
        # can still do so unless there is a match.
        try:
            issuers = await self.api.list(f"{self._mount}/issuers")
        except ApiError as error:
            if error.status == 403:  # the path is only public once the mount exists, and this plan may create it
                return None
            raise
        for issuer_id, info in sorted(issuers.items(), key=lambda item: not item[1].get("is_default")):
            if info.get("issuer_name"):
                continue
            path, name = f"{self._mount}/issuer/{issuer_id}", self._fields["issuer_name"]
            public = await self.api.read(f"{path}/json")
            if public is None or not _is_matching_root(public["certificate"], self._fields):
                continue
            issuer = await self.api.read(path) or {}
            can_issue = issuer.get("key_id") and "issuing-certificates" in issuer["usage"] and not issuer.get("revoked")
            if can_issue and self._claims.setdefault(issuer_id, name) == name:
                return issuer
        return None

    @override
    def changed_fields(self, fields: Mapping[str, Any], actual: Data) -> list[str]:
        # An issuer that was read by its ID or as "default" is not one that _find_unnamed_issuer chose.
        return ["issuer_name"] if not actual.get("issuer_name") and actual.get("issuer_id") in self._claims else []

    @override
    async def write(self, fields: Mapping[str, Any], actual: Data | None) -> None:
        """Generate the CA, or name the existing issuer ``actual`` and keep its other settings."""
        if actual is None:
            await super().write(fields, None)
            return
        settings = {name: actual[name] for name in _ISSUER_SETTINGS if actual.get(name) is not None}
        path = f"{self._mount}/issuer/{actual['issuer_id']}"
        await self.api.write(path, {**settings, "issuer_name": fields["issuer_name"]})


def _is_matching_root(pem: str, fields: Mapping[str, Any]) -> bool:
    """Return whether a certificate is an unexpired root with the declared common name, key type and key size."""
    from cryptography import x509  # slow to import
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

    try:
        certificate = x509.load_pem_x509_certificate(pem.encode())
        key, subject = certificate.public_key(), certificate.subject
        is_root = subject == certificate.issuer
    except ValueError, UnsupportedAlgorithm:  # an imported certificate may be unusual
        return False
    key_classes = {"ec": ec.EllipticCurvePublicKey, "ed25519": ed25519.Ed25519PublicKey, "rsa": rsa.RSAPublicKey}
    common_names = [attribute.value for attribute in subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)]
    return (
        is_root
        and common_names == [fields.get("common_name")]
        and certificate.not_valid_after_utc.timestamp() > system_time()
        and (not fields.get("key_type") or isinstance(key, key_classes.get(str(fields["key_type"]), ())))
        and str(fields.get("key_bits") or 0) in ("0", str(getattr(key, "key_size", 0)))
    )
