"""Parses the names that clients request for a certificate. Host names follow RFC 5280 and RFC 5890."""

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import field, replace
from typing import Any

import idna
from cryptography import x509
from cryptography.hazmat import asn1

from ...common.errors import InvalidRequest, PermissionDenied
from ...common.records import record_class
from ...framework.messages import Request

Address = ipaddress.IPv4Address | ipaddress.IPv6Address


MAX_NAMES = 1000
_MAX_NAME_LENGTH = 253
HOST_LABEL = r"(?!-)[a-z0-9-]{1,63}(?<!-)"
_DNS = re.compile(r"(?:\*\.)?(?:[a-z0-9_-]{1,63}\.)*[a-z0-9_-]{1,63}", re.IGNORECASE | re.ASCII)
_HOST = re.compile(rf"(?:\*\.)?{HOST_LABEL}(?:\.{HOST_LABEL})*", re.IGNORECASE | re.ASCII)
_URI_TEXT = re.compile(r"[\x21-\x7e]+")
_WITH_SCHEME = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]*:.")
_OID = re.compile(r"[0-2](?:\.(?:0|[1-9][0-9]{0,38})){1,30}", re.ASCII)
_MAILBOX = re.compile(r"[\w.!#$%&'*+/=?^`{|}~-]+", re.ASCII)


@record_class(frozen=True, slots=True)
class OtherName:
    """An otherName (RFC 5280, section 4.2.1.6) with a text value. ``oid`` is in dotted notation."""

    oid: str
    value: str

    @property
    def general_name(self) -> x509.OtherName:
        return x509.OtherName(x509.ObjectIdentifier(self.oid), asn1.encode_der(self.value))


@record_class(frozen=True, slots=True)
class Names:
    """The subject names and SANs of one certificate, with warnings for the client.

    ``source`` is used in error messages to say where the names came from. ``omitted`` are addresses that must not
    become SANs.
    """

    common_name: str = ""
    hosts: tuple[str, ...] = ()
    emails: tuple[str, ...] = ()
    addresses: tuple[Address, ...] = ()
    uris: tuple[str, ...] = ()
    others: tuple[OtherName, ...] = ()
    serial_number: str = ""
    user_ids: tuple[str, ...] = ()
    source: str = field(default="the API", compare=False)
    warnings: tuple[str, ...] = field(default=(), compare=False)
    omitted: tuple[Address, ...] = ()

    def with_common_name(self, *, is_for_servers: bool = True) -> Names:
        """Add the common name to the alternative names too, if it is a host name, an e-mail or an IP address.

        Raises PermissionDenied if clients would accept the certificate for an omitted address.
        """
        name, hosts, emails, addresses = self.common_name, self.hosts, self.emails, self.addresses
        if "@" in name:
            if email := email_address(name):
                emails = unique((email, *emails))
        elif (address := ip_address(name)) is not None:
            if address not in self.omitted:
                addresses = unique((address, *addresses))
            elif is_for_servers and self.trusted_common_address:
                # As in Vault, the address becomes a DNS SAN, so that clients no longer trust the common name.
                if address.version == 6:
                    raise PermissionDenied(
                        "the policy's allowed_parameters does not list ip_sans, so an IPv6 address in the common name "
                        "needs a host name in alt_names"
                    )
                hosts = unique((str(address), *hosts))
        elif name and _HOST.fullmatch(host := host_name(name)):
            hosts = unique((host, *hosts))
        return Names(
            name, hosts, emails, addresses, self.uris, self.others, self.serial_number, self.user_ids, self.source,
            self.warnings,
        )  # fmt: skip

    @property
    def trusted_common_address(self) -> Address | None:
        """The IP address in the common name, if there is no DNS SAN. Clients such as curl then accept the certificate
        for that address. Invalid host names do not count, because a role may drop them.
        """
        address = ip_address(self.common_name)
        return None if address is None or any(map(_HOST.fullmatch, self.hosts)) else address

    def without_addresses(self, omitted: tuple[Address, ...]) -> Names:
        if not omitted:
            return self
        addresses = tuple(address for address in self.addresses if address not in omitted)
        return replace(self, addresses=addresses, omitted=omitted)

    def without_invalid_hosts(self) -> Names:
        """Return a copy without the DNS names that are not valid host names, such as ``a_b.example.com``, with
        warnings.
        """
        if not (invalid := [host for host in self.hosts if not _HOST.fullmatch(host)]):
            return self
        warnings = [
            f"{host[:256]!r} was left out: it is not a host name (RFC 5280), as the role's enforce_hostnames requires"
            for host in invalid
        ]
        hosts = tuple(host for host in self.hosts if host not in invalid)
        return replace(self, hosts=hosts, warnings=(*self.warnings, *warnings))

    @property
    def subject_fields(self) -> dict[str, Any]:
        """The names that are parts of the subject, by field."""
        return {"common_name": self.common_name, "serial_number": self.serial_number, "user_ids": self.user_ids}

    @property
    def has_sans(self) -> bool:
        return bool(self.hosts or self.emails or self.addresses or self.uris or self.others)

    @property
    def general_names(self) -> list[x509.GeneralName]:
        """The names for the subjectAltName extension."""
        return [
            *(other.general_name for other in self.others),
            *map(x509.DNSName, self.hosts),
            *map(x509.RFC822Name, self.emails),
            *map(x509.IPAddress, self.addresses),
            *map(x509.UniformResourceIdentifier, self.uris),
        ]


def unique[T](names: Iterable[T]) -> tuple[T, ...]:
    return tuple(dict.fromkeys(names))


def host_name(name: str) -> str:
    """Convert ``name`` to the ASCII form used in certificates. Returns an empty string if it is not a valid DNS name.

    Underscores are valid in DNS names, but not in host names. Roles with ``enforce_hostnames`` do not allow them.
    """
    star, rest = ("*.", name[2:]) if name.startswith("*.") else ("", name)
    if not rest.isascii():
        if len(rest) > _MAX_NAME_LENGTH:  # conversion takes quadratic time, and would not make it shorter
            return ""
        try:
            rest = idna.encode(rest, uts46=True).decode()
        except idna.IDNAError, UnicodeError:
            return ""
    return star + rest if len(rest) <= _MAX_NAME_LENGTH and _DNS.fullmatch(rest) else ""


def email_address(name: str) -> str:
    """Convert the host of an e-mail address to ASCII. Returns an empty string if the address is not valid."""
    mailbox, _, host = name.partition("@")
    host = host_name(host)
    is_host = "*" not in host and _HOST.fullmatch(host)
    return f"{mailbox}@{host}" if is_host and _MAILBOX.fullmatch(mailbox) else ""


def ip_address(text: str) -> Address | None:
    """Parse an IP address. Returns None if it is not valid, or has a zone, which certificates cannot contain."""
    if ":" not in text and not text[-1:].isdigit():
        return None  # Fast path: most names are host names.
    try:
        return unmap_ipv4(ipaddress.ip_address(text)) if "%" not in text else None
    except ValueError:
        return None


def unmap_ipv4(address: Address) -> Address:
    """Convert an IPv4-mapped address (``::ffff:192.0.2.1``) to IPv4, the form that clients look for in certificates."""
    return getattr(address, "ipv4_mapped", None) or address


def alternative_names(texts: Iterable[str]) -> Names:
    """Split the values of ``alt_names`` into host names, e-mail addresses and IP addresses. There is a warning for each
    that is none of these."""
    hosts, emails, ips, warnings = [], [], [], []
    for text in filter(None, map(str.strip, texts)):
        if "@" in text and (email := email_address(text)):
            emails.append(email)
        elif (address := ip_address(text)) is not None:
            ips.append(address)
        elif host := host_name(text):
            hosts.append(host)
        else:
            kind = "a valid e-mail address" if "@" in text else "a valid host name, and names are separated by commas"
            warnings.append(f"{text[:256]!r} was left out of the alternative names: it is not {kind} (RFC 5280)")
    return Names("", unique(hosts), unique(emails), unique(ips), warnings=tuple(warnings))


def parse_ip_sans(texts: Iterable[str]) -> tuple[Address, ...]:
    """Parse the requested IP subject alternative names. Raises InvalidRequest if one is not an IP address."""
    parsed = []
    for text in texts:
        address = ip_address(text.strip())
        if address is None:
            raise InvalidRequest(f'the value "{text[:64]}" is not a valid IP address')
        parsed.append(address)
    return tuple(parsed)


def validate_uris(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the URIs as a tuple. Raises InvalidRequest if one contains characters that must be percent-encoded."""
    for text in texts:
        if not _URI_TEXT.fullmatch(text):
            raise InvalidRequest(
                f"the value {text[:256]!r} is not a valid URI: characters outside ASCII must be percent-encoded"
            )
    return tuple(texts)


def parse_other_sans(texts: Iterable[str], label: str = "requested other SAN") -> tuple[OtherName, ...]:
    """Parse other SANs such as ``"1.2.3;UTF8:text"``. Raises InvalidRequest, with ``label`` in the message."""
    parsed = []
    for text in filter(None, texts):
        oid, semicolon, rest = text.partition(";")
        kind, colon, value = rest.partition(":")
        problem = ""
        if not semicolon:
            problem = f'expected a semicolon in other SAN "{text[:256]}"'
        elif not colon:
            problem = f'expected a colon in other SAN "{text[:256]}"'
        elif kind.upper() not in ("UTF8", "UTF-8"):
            problem = f'only utf8 other SANs are supported; found non-supported type in other SAN "{text[:256]}"'
        elif not is_oid(oid):
            problem = f'"{oid[:128]}" is not a valid object identifier in other SAN "{text[:256]}"'
        if problem:
            raise InvalidRequest(f"could not parse {label}: {problem}")
        parsed.append(OtherName(oid, value))
    return tuple(parsed)


def is_oid(text: str) -> bool:
    """Return whether ``text`` is a valid object identifier in dotted decimal notation."""
    if not _OID.fullmatch(text) or (text[0] in "01" and int(text.split(".")[1]) > 39):
        return False
    try:
        x509.ObjectIdentifier(text)
    except ValueError:  # too long
        return False
    return True


def requested_names(p: Any) -> Names:
    """Parse the names in a request's parameters, without checking them against a role. Raises InvalidRequest."""
    if not p.common_name.isprintable():
        raise InvalidRequest("the common name has characters that cannot be printed")
    texts = p.alt_names.split(",")
    if len(texts) + len(p.ip_sans) + len(p.uri_sans) + len(p.other_sans) > MAX_NAMES:
        raise InvalidRequest(f"a certificate can have at most {MAX_NAMES} names")
    sans = alternative_names(texts)
    uri_warnings = [f"{uri[:256]!r} has no scheme, such as spiffe://, which URIs in certificates need (RFC 5280)"
                for uri in p.uri_sans if not _WITH_SCHEME.match(uri)]  # fmt: skip
    return Names(
        p.common_name,
        sans.hosts,
        sans.emails,
        unique((*sans.addresses, *parse_ip_sans(p.ip_sans))),
        validate_uris(p.uri_sans),
        parse_other_sans(p.other_sans),
        p.serial_number,
        tuple(getattr(p, "user_ids", ())),
        warnings=(*sans.warnings, *uri_warnings),
    )


def authorize_sans(req: Request, **sources: str) -> tuple[Address, ...]:
    """Apply the policy to the SANs that Vault would not derive. ``sources`` has the parameters that become SANs.

    An address counts as ``ip_sans``. Conversion to ASCII can produce a denied name, such as from full-width letters.
    Returns the addresses that the caller must omit. A rule that never mentions ``ip_sans`` does not deny the request,
    because Vault allows it, and issues a certificate without IP SANs.
    """
    omitted: list[Address] = []
    for source, value in sources.items():
        texts = [text.strip() for text in (value.split(",", MAX_NAMES) if source == "alt_names" else [value])]
        if addresses := {text: address for text in texts if (address := ip_address(text)) is not None}:
            try:
                req.authorize_parameter("ip_sans", list(addresses), source)
            except PermissionDenied:
                if req.policy_mentions("ip_sans"):
                    raise
                omitted += addresses.values()
            req.authorize_spelling("ip_sans", [str(address) for address in addresses.values()])
        if not value.isascii():
            converted = alternative_names(texts)
            req.authorize_spelling(source, [*converted.hosts, *converted.emails])
    return tuple(omitted)


def omission_warnings(omitted: Iterable[Address]) -> list[str]:
    return [
        f"{address} was left out of the IP SANs: the policy's allowed_parameters does not list ip_sans"
        for address in unique(omitted)
    ]
