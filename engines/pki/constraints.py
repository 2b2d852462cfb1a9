"""Name constraints: the names for which an issuer, and all issuers below it, may sign certificates (RFC 5280, section
4.2.1.10)."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.x509.oid import NameOID

from ...common.errors import InvalidRequest
from ...common.formats.cidr import network
from ...framework.tls.name_constraints import forbidden_names
from .authorities import Issuer, is_issued_by_parent
from .lenient_der import load_certificate
from .names import Address, Names, host_name
from .x509_extensions import Extensions


def extension(fields: Mapping[str, Any]) -> Extensions:
    """Build the extension from the fields of a request, such as ``permitted_dns_domains``. Other fields are ignored.
    Raises InvalidRequest."""
    permitted, excluded = (
        [
            _parse_constraint(f"{side}_{kind}", text.strip(), parse)
            for kind, parse in _PARSERS.items()
            for text in fields[f"{side}_{kind}"]
            if text.strip()
        ]
        for side in ("permitted", "excluded")
    )
    return [(x509.NameConstraints(permitted or None, excluded or None), True)] if permitted or excluded else []


def check(certificate: bytes, issuer: Issuer, ancestors: Sequence[Issuer]) -> list[str]:
    """Check the names in ``certificate`` (DER) against the name constraints of ``issuer`` and its ``ancestors``.

    Raises InvalidRequest if no chain to a root allows all names. If only some chains do, returns a warning for each
    ancestor whose constraints are violated.
    """
    if all(ca.constraints is None for ca in (issuer, *ancestors)):
        return []
    problems = violations_by_issuer(_certificate_names(load_certificate(certificate)), (issuer, *ancestors))
    if problems and not _has_allowed_chain(
        issuer, [ca for ca in ancestors if ca.id not in problems], ancestors, problems
    ):
        raise InvalidRequest(next(iter(problems.values())))
    return [f"Some clients will reject this certificate: {problem}" for problem in problems.values()]


def violations_by_issuer(names: Names, issuers: Iterable[Issuer]) -> dict[str, str]:
    """Return an error message, by issuer ID, for each issuer whose name constraints forbid one of the SANs."""
    return {
        issuer.id: f"the name constraints of the issuer {issuer.certificate.subject.rfc4514_string()} do not allow"
        f" {', '.join(map(str, violations))}"
        for issuer in issuers
        if issuer.constraints is not None and (violations := _violations(names, issuer.constraints))
    }


def allows(extensions: Extensions, names: Names) -> bool:
    """Return whether the name constraints among ``extensions``, if any, allow all SANs."""
    return not any(_violations(names, value) for value, _ in extensions if isinstance(value, x509.NameConstraints))


def _violations(names: Names, limits: x509.NameConstraints) -> list[Any]:
    kinds: dict[type[x509.GeneralName], Sequence[Any]] = {
        x509.DNSName: names.hosts, x509.RFC822Name: names.emails, x509.IPAddress: names.addresses,
        x509.UniformResourceIdentifier: names.uris,
    }  # fmt: skip
    return forbidden_names(kinds, limits)


def _has_allowed_chain(
    issuer: Issuer, allowing: Sequence[Issuer], ancestors: Sequence[Issuer], problems: Mapping[str, str]
) -> bool:
    """Return whether ``issuer`` chains to a root through issuers that have no entry in ``problems``.

    A chain also counts as complete at an issuer whose parent is not in this mount.
    """
    if issuer.id in problems:
        return False
    if issuer.self_signed or not any(
        is_issued_by_parent(parent.certificate, issuer.certificate) for parent in ancestors
    ):
        return True
    candidates = [parent for parent in allowing if parent.id != issuer.id]
    return any(
        is_issued_by_parent(parent.certificate, issuer.certificate)
        and _has_allowed_chain(parent, candidates, ancestors, problems)
        for parent in candidates
    )


def _certificate_names(certificate: x509.Certificate) -> Names:
    """Return the SANs of a certificate. Without any, use the common name, which some clients treat as a host name."""
    extensions = {type(item.value): item.value for item in certificate.extensions}
    if isinstance(names := extensions.get(x509.SubjectAlternativeName), x509.SubjectAlternativeName):
        values_of = names.get_values_for_type
        return Names(
            hosts=tuple(values_of(x509.DNSName)), emails=tuple(values_of(x509.RFC822Name)),
            addresses=tuple(item for item in values_of(x509.IPAddress) if isinstance(item, Address)),
            uris=tuple(values_of(x509.UniformResourceIdentifier)),
        )  # fmt: skip
    basic_constraints = extensions.get(x509.BasicConstraints)
    common_names = [str(item.value) for item in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    is_host = (
        common_names
        and "." in common_names[-1]
        and not (isinstance(basic_constraints, x509.BasicConstraints) and basic_constraints.ca)
    )
    return Names(common_names[-1]).with_common_name() if is_host else Names()


def _parse_constraint(field: str, text: str, parse: Callable[[str], x509.GeneralName]) -> x509.GeneralName:
    """Convert the text of a name constraint with ``parse``. Raises InvalidRequest, naming the request parameter
    ``field``, if it is malformed.
    """
    try:
        return parse(text)
    except ValueError as error:
        raise InvalidRequest(f"{field}: {error}") from None


def _uri_domain(text: str) -> x509.GeneralName:
    """Parse a URI name constraint. Vault also accepts a full URL, of which only the host is used."""
    host = urlsplit(text).hostname or "" if "://" in text else text
    if not host_name(host.removeprefix(".")):
        raise ValueError(f"{text[:256]!r} must be a host, such as example.com, or .example.com for all hosts below it")
    return x509.UniformResourceIdentifier(host)


_PARSERS: dict[str, Callable[[str], x509.GeneralName]] = {
    "dns_domains": lambda text: x509.DNSName(text.removeprefix("*")),
    "ip_ranges": lambda text: x509.IPAddress(network(text)),
    "email_addresses": x509.RFC822Name,
    "uri_domains": _uri_domain,
}
