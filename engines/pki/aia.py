"""URLs in certificates: where clients find the CA certificate, CRLs and OCSP servers (RFC 5280, sections 4.2.1.13 and
4.2.2.1)."""

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import Annotated, Any

from cryptography import x509
from cryptography.x509.oid import AuthorityInformationAccessOID

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...framework.params import Field
from ...framework.stored_record import from_stored, tuples
from .x509_extensions import Extensions


@record_class(frozen=True)
class Urls:
    """The AIA and CRL URLs for an issuer's certificates. With ``templates``, they may contain ``{{issuer_id}}`` etc."""

    issuing_certificates: Annotated[tuple[str, ...], Field("URLs of the issuer's certificate.")] = ()
    crl_distribution_points: Annotated[tuple[str, ...], Field("URLs of the CRL.")] = ()
    delta_crl_distribution_points: Annotated[tuple[str, ...], Field("URLs of the delta CRL.")] = ()
    ocsp_servers: Annotated[tuple[str, ...], Field("URLs of OCSP servers.")] = ()
    templates: bool = False

    @classmethod
    def load(cls, stored: Mapping[str, Any]) -> Urls:
        return from_stored(cls, tuples(stored))

    def dump(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in type(self).__dataclass_fields__}

    def expand_templates(self, variables: Mapping[str, str]) -> Urls:
        """Replace each ``{{name}}`` with its value in ``variables``. Raises InvalidRequest if the value is empty."""
        if not self.templates:
            return self
        return Urls.load(
            {
                name: [_expand_template(url, variables) for url in value]
                for name, value in self.dump().items()
                if name != "templates"
            }
        )

    @cached_property
    def extensions(self) -> Extensions:
        """The non-critical X.509 extensions that carry these URLs: authority information access, CRL distribution
        points and freshest CRL. Those without URLs are omitted.
        """
        descriptions = [
            x509.AccessDescription(method, x509.UniformResourceIdentifier(url))
            for method, urls in (
                (AuthorityInformationAccessOID.OCSP, self.ocsp_servers),
                (AuthorityInformationAccessOID.CA_ISSUERS, self.issuing_certificates),
            )
            for url in urls
        ]
        extensions: list[tuple[x509.ExtensionType, bool]] = []
        if descriptions:
            extensions.append((x509.AuthorityInformationAccess(descriptions), False))
        if self.crl_distribution_points:
            extensions.append((x509.CRLDistributionPoints(distribution_points(self.crl_distribution_points)), False))
        if self.delta_crl_distribution_points:
            extensions.append((x509.FreshestCRL(distribution_points(self.delta_crl_distribution_points)), False))
        return tuple(extensions)


def distribution_points(urls: Iterable[str]) -> list[x509.DistributionPoint]:
    return [x509.DistributionPoint([x509.UniformResourceIdentifier(url)], None, None, None) for url in urls]


def _expand_template(template: str, variables: Mapping[str, str]) -> str:
    """Substitute the ``{{name}}`` placeholders in a URL. Raises InvalidRequest if a used variable is empty."""
    for name, value in variables.items():
        placeholder = "{{" + name + "}}"
        if placeholder in template and not value:
            raise InvalidRequest(f"the URL template {template[:128]} needs {name}: set it in config/cluster")
        template = template.replace(placeholder, value)
    return template
