"""``order/ID/finalize`` and ``order/ID/cert``: the certificate of an order (RFC 8555 sections 7.4 and 7.4.2)."""

from typing import Annotated

from ....common.errors import InvalidRequest
from ....framework.messages import Response
from ....framework.params import Field, Params
from ..csr_parser import SigningRequest
from ..issuance import RequestedValidity
from ..names import Names
from .exchange import SignedRequest, signed_route
from .jws import decode, public_key
from .orders import OrderId, OrderRoutes
from .problems import BadCSR, OrderNotReady
from .records import READY, Certificate, Order


class Finalize(Params):
    csr: Annotated[str, Field("Certificate signing request (CSR): DER in base64url.")]


class FinalizeRoutes(OrderRoutes):
    @signed_route("order/{order_id:segment}/finalize")
    async def finalize(self, call: SignedRequest, p: OrderId) -> Response:
        """Sign the certificate of an order whose names have all been validated."""
        order = await self.require_order(call, p)
        state = await self.order_status(call.storage, order)
        if state != READY:
            raise OrderNotReady(f"the order is {state}; it can be finalized when it is {READY}")
        try:
            csr = await self.parse_verified_csr(decode(call.load(Finalize).csr))
        except InvalidRequest as error:
            raise BadCSR(str(error)) from None
        if csr.key == public_key(call.jwk):
            raise BadCSR("the certificate key must differ from the account key")
        names = _validated_csr_names(csr, order)
        try:
            role = await self.effective_role(call, order.not_after)
            issued = await self.sign(call.storage, names, csr.key, role, call.directory.issuer, RequestedValidity())
        except InvalidRequest as error:
            raise BadCSR(str(error)) from None
        order.certificate, order.serial = issued.pem, issued.serial
        order.expires = float(int(issued.lifetime.not_after))
        self.save_order(call.storage, order)
        validated_names = [identifier["value"] for identifier in order.identifiers]
        Certificate(order.serial, order.account, validated_names).save(call.storage)
        self.system.count_client(call.storage, validated_names)
        return await self.order_response(call, order)

    @signed_route("order/{order_id:segment}/cert")
    async def certificate(self, call: SignedRequest, p: OrderId) -> Response:
        """Get the certificate of an order, with its chain."""
        order = await self.require_order(call, p)
        if not order.certificate:
            raise OrderNotReady("the order has no certificate yet")
        return Response(body=order.certificate.encode(), content_type="application/pem-certificate-chain")


def _validated_csr_names(csr: SigningRequest, order: Order) -> Names:
    """Return the names in ``csr``; raises Problem unless they are exactly those of the order."""
    try:
        requested = csr.names
    except InvalidRequest as error:
        raise BadCSR(str(error)) from None
    hosts = tuple(name.lower() for name in requested.hosts)
    csr_names = {*hosts, *map(str, requested.addresses), *filter(None, [requested.common_name.lower()])}
    if (
        requested.emails
        or requested.uris
        or requested.others
        or not requested.common_name.isascii()  # the lower case of the Kelvin sign is "k"
        or csr_names != {identifier["value"] for identifier in order.identifiers}
    ):
        raise BadCSR("the certificate signing request must have exactly the names of the order")
    return Names(requested.common_name, hosts, addresses=requested.addresses, source=requested.source)
