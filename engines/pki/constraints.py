"""Name constraints: the names for which an issuer, and all issuers below it, may sign certificates (RFC 5280, section
4.2.1.10)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.x509.oid import NameOID

from ...framework.cidr import network
from ...framework.errors import InvalidRequest
from ...framework.name_constraints import forbidden
from .authorities import Issuer, issued
from .names import Address, Names, host_name
from .x509_extensions import Extensions


def extension(fields: Mapping[str, Any]) -> Extensions:
    """Build the extension from the fields of a request, such as ``permitted_dns_domains``. Other fields are ignored.
    Raises InvalidRequest."""
    permitted, excluded = (
        [
            _constraint(f"{side}_{kind}", text.strip(), read)
            for kind, read in _KINDS.items()
            for text in fields[f"{side}_{kind}"]
            if text.strip()
        ]
        for side in ("permitted", "excluded")
    )
    return [(x509.NameConstraints(permitted or None, excluded or None), True)] if permitted or excluded else []


def check(certificate: bytes, issuer: Issuer, above: Sequence[Issuer]) -> list[str]:
    """Raise InvalidRequest if no chain from ``issuer`` to a root allows all names in ``certificate`` (DER). If only
    some chains do, return a warning for each issuer ``above`` that does not."""
    if all(each.constraints is None for each in (issuer, *above)):
        return []
    problems = forbidding(_names_in(x509.load_der_x509_certificate(certificate)), (issuer, *above))
    if problems and not _leads_to_root(issuer, [each for each in above if each.id not in problems], above, problems):
        raise InvalidRequest(next(iter(problems.values())))
    return [f"Some clients will refuse this certificate: {each}" for each in problems.values()]


def forbidding(names: Names, issuers: Iterable[Issuer]) -> dict[str, str]:
    """Return which of the issuers do not allow all of the alternative names: the problem of each, by its id."""
    kinds: dict[type[x509.GeneralName], Sequence[Any]] = {
        x509.DNSName: names.hosts, x509.RFC822Name: names.emails, x509.IPAddress: names.addresses,
        x509.UniformResourceIdentifier: names.uris,
    }  # fmt: skip
    return {
        each.id: f"the name constraints of the issuer {each.certificate.subject.rfc4514_string()} do not allow"
        f" {', '.join(map(str, found))}"
        for each in issuers
        if each.constraints is not None and (found := forbidden(kinds, each.constraints))
    }


def _leads_to_root(
    issuer: Issuer, allowing: Sequence[Issuer], above: Sequence[Issuer], problems: Mapping[str, str]
) -> bool:
    """Return whether there is a chain of issuers without ``problems`` up to a root, or to one whose issuer is not in
    this mount."""
    if issuer.id in problems:
        return False
    if issuer.self_signed or not any(issued(each.certificate, issuer.certificate) for each in above):
        return True
    left = [each for each in allowing if each.id != issuer.id]
    return any(
        issued(each.certificate, issuer.certificate) and _leads_to_root(each, left, above, problems) for each in left
    )


def _names_in(certificate: x509.Certificate) -> Names:
    """Return the alternative names of a certificate. Some clients take the common name for a host if there are none."""
    found = {type(each.value): each.value for each in certificate.extensions}
    if isinstance(names := found.get(x509.SubjectAlternativeName), x509.SubjectAlternativeName):
        of = names.get_values_for_type
        return Names(
            hosts=tuple(of(x509.DNSName)), emails=tuple(of(x509.RFC822Name)),
            addresses=tuple(each for each in of(x509.IPAddress) if isinstance(each, Address)),
            uris=tuple(of(x509.UniformResourceIdentifier)),
        )  # fmt: skip
    limits = found.get(x509.BasicConstraints)
    common = [str(each.value) for each in certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
    is_host = common and "." in common[-1] and not (isinstance(limits, x509.BasicConstraints) and limits.ca)
    return Names(common[-1]).with_common_name() if is_host else Names()


def _constraint(field: str, text: str, read: Callable[[str], x509.GeneralName]) -> x509.GeneralName:
    try:
        return read(text)
    except ValueError as error:
        raise InvalidRequest(f"{field}: {error}") from None


def _uri_domain(text: str) -> x509.GeneralName:
    """Of a URL, which Vault accepts too, only the host counts: constraints have nothing else."""
    host = urlsplit(text).hostname or "" if "://" in text else text
    if not host_name(host.removeprefix(".")):
        raise ValueError(f"{text[:256]!r} must be a host, such as example.com, or .example.com for all hosts below it")
    return x509.UniformResourceIdentifier(host)


_KINDS: dict[str, Callable[[str], x509.GeneralName]] = {
    "dns_domains": lambda text: x509.DNSName(text.removeprefix("*")),
    "ip_ranges": lambda text: x509.IPAddress(network(text)),
    "email_addresses": x509.RFC822Name,
    "uri_domains": _uri_domain,
}
