"""Obtains certificates from a PKI mount of this server. Listeners with the same names, on any node, share one."""

import asyncio
import contextlib
import hashlib
import math
from collections.abc import Sequence
from functools import partial

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import Encoding

from ....common.errors import CaveauError, InvalidRequest, NotFound, Unavailable
from ....framework import Response
from ....framework.storage import View
from ....framework.tls.certificates import alternative_names
from ....framework.tls.name_constraints import forbidden_names
from ....framework.toolkit.intact_reads import get_intact
from ....storage.transactions.prefix import PrefixView
from ...access.requests.request import LogicalRequest, new_request_id
from ...clock.server_clock import ServerClock
from ...mounts.layout import LISTENER_CERTIFICATES
from ...mounts.mounts import Mount, Router
from ...namespaces.tenant import Tenant
from .pair import CertificatePair, CertificateRequest

_CERTIFICATE_TTL_SECONDS = 30 * 86400  # requested lifetime, if the issuer's certificate is valid that long
_MAX_CERTIFICATE_TTL_SECONDS = 820 * 86400  # Apple's clients reject a lifetime of more than 825 days
_TOKEN_TTL_SECONDS = 60


async def obtain(tenant: Tenant | None, path: str, names: Sequence[str]) -> CertificatePair:
    """Return the shared certificate for ``names``, or issue a new one from the mount at ``path`` if it is due.

    Raises CaveauError on failure, for example if the server is sealed, or if a standby would have to issue it.
    """
    if tenant is None:
        raise Unavailable("the server is sealed")
    key = LISTENER_CERTIFICATES + hashlib.sha256("\n".join(sorted(names)).encode()).hexdigest()
    postdated = None
    if (shared := await tenant.store.get(key)) is not None:
        pair = CertificatePair(shared)
        if pair.renewal_time(names, path) > tenant.clock.time() and not await _is_withdrawn(tenant, path, pair):
            if not _is_postdated(tenant, pair):
                return pair
            # Either the clock was ahead then, or it is behind now. Clients accept a replacement in both cases only if
            # it expires no earlier.
            if not (isinstance(tenant.clock, ServerClock) and tenant.clock.is_confirmed):
                postdated = pair.certificate
    if not tenant.namespaces.active:
        raise Unavailable("the active node has not issued a certificate yet")
    return await _sign(tenant, path, await asyncio.to_thread(CertificateRequest, names, path), key, postdated)


async def shared_certificates(tenant: Tenant) -> tuple[str, ...]:
    """Return the paths, relative to their mounts, of the latest certificates that were issued to listeners."""
    names = await tenant.store.list(LISTENER_CERTIFICATES)
    stored = [await get_intact(tenant.store, LISTENER_CERTIFICATES + name) for name in names]
    return tuple(f"cert/{_serial(CertificatePair(pem).certificate).replace(':', '-')}" for pem in stored if pem)


async def permitted_names(tenant: Tenant | None, path: str, names: Sequence[str]) -> Sequence[str]:
    """Return the ``names`` that the name constraints of the mount's issuer permit.

    All names are returned if none is permitted or the issuer is unknown. Filtering matters after a restore on a machine
    with a different name, where clients could not connect at all without a certificate.
    """
    if tenant is None:
        return names
    try:
        _, issuer = await _signer(tenant, _get_mount(tenant.router, path))
        constraints = issuer.extensions.get_extension_for_class(x509.NameConstraints).value
    except CaveauError, ValueError, x509.ExtensionNotFound:
        return names
    return [name for name in names if is_permitted(name, constraints)] or names


def is_permitted(name: str, constraints: x509.NameConstraints) -> bool:
    """Return whether name constraints permit a host name or IP address."""
    by_type = {type(general_name): [general_name.value] for general_name in alternative_names([name])}
    return not forbidden_names(by_type, constraints)


async def is_rejected_by_clients(tenant: Tenant | None, path: str, pair: CertificatePair) -> bool:
    """Return whether clients would reject a certificate that the mount at ``path`` issued.

    They would if it was revoked, if its issuer was revoked or deleted, or if it is not valid yet because the clock was
    ahead when it was issued.
    """
    if tenant is None or not pair.was_requested:
        return False
    return _is_postdated(tenant, pair) or await _is_withdrawn(tenant, path, pair)


def _is_postdated(tenant: Tenant, pair: CertificatePair) -> bool:
    return pair.certificate.not_valid_before_utc.timestamp() > tenant.clock.time()


async def _is_withdrawn(tenant: Tenant, path: str, pair: CertificatePair) -> bool:
    """Return whether the certificate or a CA in its chain was revoked, or its issuer deleted."""
    try:
        call_mount = partial(_get_mount(tenant.router, path).call_engine, tenant.store)
        with contextlib.suppress(NotFound):  # the mount has been replaced
            if (await call_mount("read", f"cert/{_serial(pair.certificate)}")).data["revocation_time"]:
                return True
        ids = (await call_mount("list", "issuers")).data["keys"]
        issuers = [(await call_mount("read", f"issuer/{issuer_id}")).data for issuer_id in ids]
        revoked = await _with_revoked_chain(tenant, _get_mount(tenant.router, path), ids)
    except CaveauError:
        return False
    pems = [each["certificate"].encode() for each in issuers if not (each["revoked"] or each["issuer_id"] in revoked)]
    return not any(_has_issued(x509.load_pem_x509_certificate(pem), pair.certificate) for pem in pems)


async def _with_revoked_chain(tenant: Tenant, mount: Mount, ids: Sequence[str]) -> list[str]:
    """Return the issuers whose chain is revoked, or none if a new certificate would be no better."""

    async def is_revoked(ref: str) -> bool:
        return "chain_revoked" in (await mount.call_engine(tenant.store, "read", f"issuer/{ref}/json")).data

    revoked = [id_ for id_ in ids if await is_revoked(id_)]
    with contextlib.suppress(InvalidRequest):  # there is no signer
        if revoked and not await is_revoked((await _signer(tenant, mount))[0]):
            return revoked
    return []


def _serial(certificate: x509.Certificate) -> str:
    number = certificate.serial_number
    return number.to_bytes((number.bit_length() + 7) // 8).hex(":")


def _has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except InvalidSignature, ValueError, TypeError:
        return False
    return True


def _get_mount(router: Router, path: str) -> Mount:
    """Return the mount at ``path``. Raises InvalidRequest if there is none."""
    mount_point = f"{path.strip('/')}/"
    if (mount := router.get(mount_point)) is None:
        raise InvalidRequest(f"nothing is mounted at {mount_point}")
    return mount


async def _signer(tenant: Tenant, mount: Mount) -> tuple[str, x509.Certificate]:
    """Return the reference and the certificate of the issuer for listeners. Raises CaveauError."""
    from ....engines.pki.store import Store  # a server without a PKI mount does not load it

    if isinstance(mount.engine, Store) and (
        own := await mount.engine.setup_issuer(PrefixView(tenant.store, mount.prefix))
    ):
        return own.id, own.certificate
    if not (pem := (await mount.call_engine(tenant.store, "read", "ca/pem")).body):
        raise InvalidRequest(f"{mount.point} has no issuer yet")
    return "default", x509.load_pem_x509_certificate(pem)


async def _sign(
    tenant: Tenant, path: str, request: CertificateRequest, key: str, postdated: x509.Certificate | None
) -> CertificatePair:
    """Have the mount sign a CSR through the normal request pipeline, so that the request is audited.

    The certificate and its key are stored at ``key`` in the same transaction. It expires no earlier than ``postdated``.
    """
    mount = _get_mount(tenant.router, path)
    (issuer_ref, authority), now = await _signer(tenant, mount), tenant.clock.time()
    issuer_ttl = authority.not_valid_after_utc.timestamp() - now
    min_ttl = postdated.not_valid_after_utc.timestamp() - now if postdated else 0
    if issuer_ttl <= 0:
        raise InvalidRequest(f"the issuer of the PKI mount {mount.point} has expired: create a new issuer")
    max_ttl = min(
        issuer_ttl,
        tenant.routing.ttls(mount.point)[1],
        _MAX_CERTIFICATE_TTL_SECONDS,
    )
    if postdated and (min_ttl > max_ttl or authority.not_valid_before_utc.timestamp() > now):
        raise InvalidRequest(
            "the current certificate is not valid yet, and is kept because the system clock may be behind. "
            f"If the time is right, run `caveau write {mount.point}revoke serial_number={_serial(postdated)}`"
        )
    csr = request.csr.public_bytes(Encoding.PEM).decode()
    ttl = int(min(issuer_ttl, max(_CERTIFICATE_TTL_SECONDS, math.ceil(min_ttl))))
    logical_request = LogicalRequest(
        new_request_id(),
        "update",
        f"{mount.point}sign-verbatim",
        token=await tenant.create_internal_token("certificate", _TOKEN_TTL_SECONDS),
        data={"csr": csr, "issuer_ref": issuer_ref, "ttl": ttl},
        remote_address="127.0.0.1",
        also_store=lambda view, response: _store_pair(view, mount, key, _pair_from_response(request, response)),
    )
    return _pair_from_response(request, await tenant.hooks.handle(logical_request))


def _store_pair(view: View, mount: Mount, key: str, pair: CertificatePair) -> None:
    from ....engines.pki.expiry import ExpiryRoutes  # a server without a PKI mount does not load it

    view.put(key, pair.pem)
    if isinstance(mount.engine, ExpiryRoutes):  # and not an external plugin
        mount.engine.mark_as_listeners(PrefixView(view, mount.prefix), _serial(pair.certificate))


def _pair_from_response(request: CertificateRequest, response: Response) -> CertificatePair:
    return request.to_pair("\n".join((response.data["certificate"], *response.data.get("ca_chain", ()))))
