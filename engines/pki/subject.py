"""Builds certificate subjects, with the same attribute order and encoding as Vault."""

import re
import warnings
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from cryptography import x509
from cryptography.x509.oid import NameOID

from ...common.errors import InvalidRequest
from ...common.records import record_class
from . import der
from .names import Names

# ``cryptography`` counts bytes instead of characters, and warns whenever it reads a long name.
warnings.filterwarnings("ignore", "Attribute's length must be", UserWarning)

_PRINTABLE = re.compile(r"[A-Za-z0-9 '()+,./:=?-]*")
_MAX_VALUE_LENGTH = 1024  # characters


@record_class(frozen=True, slots=True)
class _AttributeType:
    """A subject attribute type, with its maximum length and whether it is a PrintableString (RFC 5280, appendix A)."""

    oid: x509.ObjectIdentifier
    most: int
    printable: bool = False

    def rdns(self, values: Iterable[str], field: str) -> list[x509.RelativeDistinguishedName]:
        """Return one RDN with all distinct ``values``, or none if there are no values. Raises InvalidRequest."""
        distinct = dict.fromkeys(values)
        for value in distinct:
            if len(value) > _MAX_VALUE_LENGTH:
                raise InvalidRequest(f"{field} has {len(value)} characters, but may have only {_MAX_VALUE_LENGTH}")
        return [x509.RelativeDistinguishedName(map(self._attribute, distinct))] if distinct else []

    def _attribute(self, value: str) -> x509.NameAttribute[str]:
        """Return the attribute for ``value``, even if RFC 5280 forbids the value. ``subject_warnings`` reports that."""
        if self.printable and not _PRINTABLE.fullmatch(value):
            return der.nonconforming_attribute(self.oid, value, printable=False)
        try:
            return x509.NameAttribute(self.oid, value)
        except ValueError:  # the length of a country or a common name
            return der.nonconforming_attribute(self.oid, value, printable=self.printable)

    def rfc_violation(self, value: str) -> str:
        """Describe how ``value`` violates RFC 5280. Returns an empty string if it does not."""
        if len(value) > self.most:
            return f"has {len(value)} characters, but may have only {self.most}"
        if self.printable and not _PRINTABLE.fullmatch(value):
            return "may only have letters from A to Z, digits, spaces and '()+,-./:=?"
        return ""


_FIELDS = {
    "country": _AttributeType(NameOID.COUNTRY_NAME, 2, printable=True),
    "province": _AttributeType(NameOID.STATE_OR_PROVINCE_NAME, 128),
    "locality": _AttributeType(NameOID.LOCALITY_NAME, 128),
    "street_address": _AttributeType(NameOID.STREET_ADDRESS, 128),
    "postal_code": _AttributeType(NameOID.POSTAL_CODE, 40),
    "organization": _AttributeType(NameOID.ORGANIZATION_NAME, 64),
    "ou": _AttributeType(NameOID.ORGANIZATIONAL_UNIT_NAME, 64),
}
MAX_COMMON_NAME_LENGTH = 64
_NAMES = {
    "common_name": _AttributeType(NameOID.COMMON_NAME, MAX_COMMON_NAME_LENGTH),
    "serial_number": _AttributeType(NameOID.SERIAL_NUMBER, 64, printable=True),
    "user_ids": _AttributeType(NameOID.USER_ID, 256),  # RFC 4524
}
_PARTS = {**_FIELDS, **_NAMES}


def attributes(fields: Mapping[str, Any]) -> Sequence[x509.RelativeDistinguishedName]:
    """Return the parts of a subject that are in fields such as ``country``. Raises InvalidRequest.

    ``fields`` are those of a request or a role, by name. Other fields are ignored.
    """
    return tuple(rdn for name, part in _FIELDS.items() for rdn in part.rdns(filter(None, fields[name]), name))


def matches_request(name: x509.Name, fields: Mapping[str, Any], names: Names) -> bool:
    """Return whether ``name`` has exactly the parts in ``fields`` and ``names``, in any order and encoding."""
    requested = {(part.oid, value) for field, part in _FIELDS.items() for value in fields[field] if value}
    requested |= {(_NAMES[field].oid, getattr(names, field)) for field in ("common_name", "serial_number")}
    return {(attribute.oid, attribute.value) for attribute in name} == {
        attribute for attribute in requested if attribute[1]
    }


def build(attributes: Sequence[x509.RelativeDistinguishedName], names: Names) -> x509.Name:
    """Build a subject with ``attributes`` and the parts that are in ``names``. Raises InvalidRequest."""
    values = (("common_name", names.common_name), ("serial_number", names.serial_number),
              *(("user_ids", user_id) for user_id in names.user_ids))  # fmt: skip
    return x509.Name(
        [*attributes, *(rdn for name, value in values if value for rdn in _NAMES[name].rdns([value], name))]
    )


def subject_warnings(fields: Mapping[str, Any]) -> list[str]:
    """Return a warning for each subject value in ``fields`` that RFC 5280 does not allow. Other fields are ignored."""
    messages = []
    for name, values in fields.items():
        part = _PARTS.get(name)
        if not values or part is None:
            continue
        for value in (values,) if isinstance(values, str) else values:
            problem = part.rfc_violation(value)
            if name == "country" and value and len(value) != 2:
                problem = "must be a two-letter code, such as DE"
            if problem:
                messages.append(f"Some clients reject these certificates: {name} {value[:64]!r} {problem} (RFC 5280).")
    return messages
