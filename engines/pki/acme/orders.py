"""``new-order``, ``order/ID`` and ``orders``: orders for certificates (RFC 8555 section 7.4)."""

import ipaddress
import math
import re
import sys
from typing import Annotated, Any, override

from ....common.clock import rfc3339
from ....common.errors import InvalidRequest
from ....framework.messages import Response
from ....framework.params import Field, Params
from ....framework.storage import ReadView, View
from ....framework.wire import LIST
from ..issuance import RequestedValidity
from ..lifetimes import compute_validity
from ..name_policy import check
from ..names import Names, parse_ip_sans
from ..role_fields import RoleFields
from .exchange import AcmeBase, SignedParams, SignedRequest, not_found_problem, signed_route
from .problems import AlreadyReplaced, Problem, RejectedIdentifier, UnsupportedIdentifier
from .records import (
    INVALID,
    PENDING,
    READY,
    VALID,
    Account,
    Authorization,
    Certificate,
    Challenge,
    Order,
    new_id,
    new_token,
)
from .renewal import serial_from_certificate_id

ORDER_LIFETIME_SECONDS = 86400.0  # An order must be finalized within this time.
ORDER = "acme-order/"
"""Prefix of the ids under which the removal of orders is scheduled."""
_MAX_IDENTIFIERS = 100
_MAX_NAME_LENGTH = 253
_SERVER_AUTH_ONLY = {
    "server_flag": True, "client_flag": False, "code_signing_flag": False, "email_protection_flag": False,
    "ext_key_usage": [], "ext_key_usage_oids": [],
}  # fmt: skip
_LABEL = re.compile(r"(?!-)[a-z0-9-]{1,63}(?<!-)")
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*")  # Resolvers and URL parsers take a name that ends in one for an address.
_CHALLENGES = {"dns": ("http-01", "dns-01", "tls-alpn-01"), "ip": ("http-01", "tls-alpn-01")}


class OrderId(SignedParams):
    order_id: Annotated[str, Field("Id of the order.", path=True)]


class NewOrder(Params):
    identifiers: Annotated[
        list[Any], Field("DNS names and IP addresses for the certificate: objects with type and value.", LIST)
    ]
    notBefore: Annotated[str, Field("Start of the validity period. Not supported.")] = ""
    notAfter: Annotated[str, Field("End of the validity period, such as 2030-12-31T00:00:00Z.")] = ""
    replaces: Annotated[str, Field("Id of the certificate that the new one replaces (RFC 9773, section 5).")] = ""


class OrderRoutes(AcmeBase):
    @signed_route("new-order")
    async def new_order(self, call: SignedRequest, p: SignedParams) -> Response:
        """Order a certificate. The client must then prove that it controls each name."""
        account, payload, now = call.owner, call.load(NewOrder), self.clock.time()
        if payload.notBefore:
            raise Problem("notBefore is not supported: certificates are valid from the time of issuance")
        identifiers = _parse_identifiers(payload.identifiers)
        _check_allowed(identifiers, await self.effective_role(call, payload.notAfter))
        order = Order(
            account.id, new_id(), now + ORDER_LIFETIME_SECONDS, identifiers, [], payload.notAfter, payload.replaces
        )
        if payload.replaces:
            await self._record_replacement(call.storage, order)
        for identifier in identifiers:
            authorization = _new_authorization(order, identifier)
            authorization.save(call.storage)
            order.authorizations.append(authorization.id)
        self.save_order(call.storage, order)
        account.seen = now
        account.save(call.storage)
        return await self.order_response(call, order, 201)

    async def _record_replacement(self, storage: View, order: Order) -> None:
        """Record that an order replaces a certificate (RFC 9773 section 5). Raises AlreadyReplaced if another order
        does.

        The RFC recommends rejecting the order if the certificate is unknown or belongs to another account. But lego and
        other clients would then never renew it, for example after registering a new account. The ``replaces`` field is
        ignored instead.
        """
        certificate = await Certificate.find(storage, serial_from_certificate_id(order.replaces))
        names = {identifier["value"] for identifier in order.identifiers}
        if certificate is None or certificate.account != order.account or not names & {*certificate.names}:
            order.replaces = ""
            return
        other = await Order.find(storage, order.account, certificate.replaced_by) if certificate.replaced_by else None
        if other is not None and await self.order_status(storage, other) != INVALID:
            raise AlreadyReplaced("another order already replaces this certificate")
        certificate.replaced_by = order.id
        certificate.save(storage)

    @signed_route("order/{order_id:segment}")
    async def order(self, call: SignedRequest, p: OrderId) -> Response:
        """Show an order."""
        return await self.order_response(call, await self.require_order(call, p), 200)

    @signed_route("orders")
    async def orders(self, call: SignedRequest, p: SignedParams) -> Response:
        """List the orders of the account."""
        ids = await call.storage.list(f"{Order.prefix}{call.owner.id}/")
        return call.json({"orders": [call.directory.url(f"order/{id_}") for id_ in ids]})

    async def effective_role(self, call: SignedRequest, not_after: str) -> RoleFields:
        """Return the directory's role, adjusted for ACME and for the ``not_after`` that the client requested.

        The validity is capped at the issuer's expiry, because most clients cannot request a shorter one. Raises
        InvalidRequest if the validity is not allowed or the issuer cannot sign.
        """
        directory = call.directory
        # Clients can only revoke stored certificates.
        changes: dict[str, Any] = {"require_cn": False, "no_store": False}
        if not_after and directory.role.not_after_bound in ("", "permit"):  # Reject a notAfter beyond max_ttl.
            changes |= {"not_after_bound": "ttl-limited", "ttl": sys.maxsize}
        if not directory.settings.allow_role_ext_key_usage:
            changes |= _SERVER_AUTH_ONLY
        role = RoleFields(**{name: getattr(directory.role, name) for name in RoleFields.specs} | changes)
        issuer, _ = (await self.authorities(call.storage)).signer(directory.issuer, self.clock.time())
        validity: Any = RequestedValidity(not_after=not_after)
        now, max_ttl = self.clock.time(), directory.settings.max_ttl or math.inf
        role.not_after = rfc3339(
            min(compute_validity(validity, role, self.mount_ttls(), now).not_after, issuer.expires_at, now + max_ttl)
        )
        return role

    async def require_order(self, call: SignedRequest, p: OrderId) -> Order:
        """Return the order in the path; raises Problem."""
        order = await Order.find(call.storage, call.owner.id, p.order_id)
        if order is None:
            raise not_found_problem("order")
        return order

    async def order_status(self, storage: ReadView, order: Order) -> str:
        """Return the status of an order, which depends on its authorizations (section 7.1.6)."""
        if order.certificate:
            return VALID
        authorizations = [await Authorization.find(storage, order.account, id_) for id_ in order.authorizations]
        states = {INVALID if authorization is None else authorization.status for authorization in authorizations}
        if order.expires <= self.clock.time() or states - {PENDING, VALID}:
            return INVALID
        return PENDING if PENDING in states else READY

    async def order_response(self, call: SignedRequest, order: Order, status: int = 200) -> Response:
        """Build the response that contains the ACME order object."""
        url = call.directory.url
        body: dict[str, Any] = {
            "status": await self.order_status(call.storage, order),
            "expires": rfc3339(int(order.expires)),
            "identifiers": order.identifiers,
            "authorizations": [url(f"authorization/{id_}") for id_ in order.authorizations],
            "finalize": url(f"order/{order.id}/finalize"),
        }
        if order.not_after:
            body["notAfter"] = order.not_after
        if order.replaces:
            body["replaces"] = order.replaces
        if order.certificate:
            body["certificate"] = url(f"order/{order.id}/cert")
        return call.json(body, status, location=url(f"order/{order.id}"))

    def save_order(self, storage: View, order: Order) -> None:
        """Save an order, and schedule its removal."""
        order.save(storage)
        if (system := self.context.system) is not None:
            system.schedule(storage, order.expires, f"{ORDER}{order.account}/{order.id}")

    @override
    async def due(self, storage: View, id: str) -> None:
        """Delete an expired order when its scheduled removal is due. Other IDs are passed to the base class."""
        if not id.startswith(ORDER):
            return await super().due(storage, id)
        order = await Order.find(storage, *id.removeprefix(ORDER).split("/"))
        if order is None or not self.clock.is_due(order.expires):
            return None
        await delete_order(storage, order)
        if (account := await Account.find(storage, order.account)) is not None:
            account.seen = max(account.seen, order.expires)
            account.save(storage)
        return None


async def delete_order(storage: View, order: Order) -> None:
    """Remove an order, its authorizations and the record of its certificate."""
    order.remove(storage)
    for id_ in order.authorizations:
        storage.delete(f"{Authorization.prefix}{order.account}/{id_}")
    if order.serial:
        storage.delete(Certificate.prefix + order.serial)


def _check_allowed(identifiers: list[dict[str, str]], role: RoleFields) -> None:
    """Raise RejectedIdentifier for a name that the role would reject at finalization."""
    values = {
        kind: [identifier["value"] for identifier in identifiers if identifier["type"] == kind] for kind in _CHALLENGES
    }
    names = Names(hosts=tuple(values["dns"]), addresses=parse_ip_sans(values["ip"]), source="ACME")
    try:
        check(names, role, role.allowed_domains, role.allowed_uri_sans, "")
    except InvalidRequest as error:
        raise RejectedIdentifier(str(error)) from None


def _new_authorization(order: Order, identifier: dict[str, str]) -> Authorization:
    """Create a pending authorization with the challenges that apply to ``identifier``."""
    kind, value = identifier["type"], identifier["value"]
    wildcard = value.startswith("*.")
    types = ("dns-01",) if wildcard else _CHALLENGES[kind]
    return Authorization(
        order.account,
        new_id(),
        order.expires,
        {"type": kind, "value": value.removeprefix("*.")},
        [Challenge(type_, new_token()) for type_ in types],
        wildcard,
    )


def _parse_identifiers(identifiers: list[Any]) -> list[dict[str, str]]:
    """Return the identifiers in canonical form, without duplicates; raises Problem."""
    if not 0 < len(identifiers) <= _MAX_IDENTIFIERS:
        raise Problem(f"an order must have 1 to {_MAX_IDENTIFIERS} identifiers")
    unique: dict[tuple[str, str], dict[str, str]] = {}
    for identifier in identifiers:
        kind, value = (
            (identifier.get("type"), identifier.get("value")) if isinstance(identifier, dict) else (None, None)
        )
        if not isinstance(kind, str) or not isinstance(value, str):
            raise Problem("an identifier must be an object with type and value")
        if kind not in _CHALLENGES:
            raise UnsupportedIdentifier(f"identifiers must be of type {' or '.join(_CHALLENGES)}")
        value = _normalize_address(value) if kind == "ip" else _normalize_dns_name(value)
        unique[kind, value] = {"type": kind, "value": value}
    return list(unique.values())


def _normalize_address(text: str) -> str:
    """Return the canonical text form of an IP address. Raises RejectedIdentifier if ``text`` is not one."""
    try:
        return str(ipaddress.ip_address(text))
    except ValueError:
        raise RejectedIdentifier(f"{text[:64]!r} is not an IP address") from None


def _normalize_dns_name(text: str) -> str:
    """Return a DNS name in lower case. Clients must encode names that are not ASCII (RFC 5890 section 2.3.2.1)."""
    name = text.lower()
    labels = name.removeprefix("*.").split(".")
    is_well_formed = text.isascii() and all(map(_LABEL.fullmatch, labels))  # the Kelvin sign's lower case is "k"
    if len(name) > _MAX_NAME_LENGTH or not is_well_formed or _NUMBER.fullmatch(labels[-1]):
        raise RejectedIdentifier(
            f"{text[:64]!r} is not a DNS name such as example.com, *.example.com or xn--bcher-kva.example"
        )
    return name
