"""Certificates from a pki mount of this server. Listeners with the same names, on any node, share one."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections.abc import Sequence
from functools import partial
from typing import Any

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.serialization import Encoding

from ...framework import Response
from ...framework.certificates import alternative_names
from ...framework.errors import CaveauError, InvalidRequest, NotFound, Unavailable
from ...framework.name_constraints import forbidden
from ..mounts.layout import ROOT
from ..mounts.mounts import Mount, Router
from ..namespaces.tenant import Tenant
from ..requests.request import Incoming, new_request_id
from .pair import Pair, Request

_SECONDS = 30 * 86400  # requested lifetime, if the issuer's certificate is valid that long
_TOKEN_SECONDS = 60
_FOLDER = f"{ROOT.prefix}sys/certificate/"


async def obtain(tenant: Tenant | None, path: str, names: Sequence[str]) -> Pair:
    """Get a certificate for ``names`` from the mount at ``path``. Raises CaveauError."""
    if tenant is None:
        raise Unavailable("the server is sealed")
    key = _FOLDER + hashlib.sha256("\n".join(sorted(names)).encode()).hexdigest()
    if (shared := await tenant.store.get(key)) is not None:
        pair = Pair(shared)
        if pair.renewal(names, path) > tenant.clock.time() and not await is_refused(tenant, path, pair):
            return pair
    if not tenant.namespaces.active:
        raise Unavailable("the active node has not issued one yet")
    return await _sign(tenant, path, await asyncio.to_thread(Request, names, path), key)


async def possible(tenant: Tenant | None, path: str, names: Sequence[str]) -> Sequence[str]:
    """Return those of ``names`` that the issuer of the mount at ``path`` may certify; all if there is none or it is
    unknown. After a restore on a machine with another name, clients could not connect at all without a certificate."""
    if tenant is None:
        return names
    try:
        issuer = x509.load_pem_x509_certificate(
            (await _mount(tenant.router, path).ask(tenant.store, "read", "ca/pem")).body or b""
        )
        limits = issuer.extensions.get_extension_for_class(x509.NameConstraints).value
    except (CaveauError, ValueError, x509.ExtensionNotFound):
        return names
    return [each for each in names if not forbidden(_kinds(each), limits)] or names


def _kinds(name: str) -> dict[type[x509.GeneralName], list[Any]]:
    return {type(each): [each.value] for each in alternative_names([name])}


async def is_refused(tenant: Tenant | None, path: str, pair: Pair) -> bool:
    """Return whether clients refuse the certificate because of a change in the mount at ``path``: it was revoked, or
    the issuer that signed it was replaced. They also refuse one from when the clock was ahead."""
    if tenant is None or not pair.was_requested:
        return False
    if pair.certificate.not_valid_before_utc.timestamp() > tenant.clock.time():
        return True
    number = pair.certificate.serial_number
    serial = number.to_bytes((number.bit_length() + 7) // 8).hex(":")
    try:
        ask = partial(_mount(tenant.router, path).ask, tenant.store)
        with contextlib.suppress(NotFound):  # the mount is another one than before
            if (await ask("read", f"cert/{serial}")).data["revocation_time"]:
                return True
        ids = (await ask("list", "issuers")).data["keys"]
        issuers = [(await ask("read", f"issuer/{id_}/pem")).body or b"" for id_ in ids]
    except CaveauError:
        return False
    return not any(_signed(x509.load_pem_x509_certificate(each), pair.certificate) for each in issuers)


def _signed(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(issuer)
    except (InvalidSignature, ValueError, TypeError):
        return False
    return True


def _mount(router: Router, path: str) -> Mount:
    """Raises InvalidRequest if there is none."""
    where = f"{path.strip('/')}/"
    if (mount := router.get(where)) is None:
        raise InvalidRequest(f"nothing is mounted at {where}")
    return mount


async def _sign(tenant: Tenant, path: str, request: Request, key: str) -> Pair:
    """Request a certificate as a client would, so that the audit log has it. The pair is stored at ``key`` in the same
    transaction."""
    mount = _mount(tenant.router, path)
    if not (issuer := (await mount.ask(tenant.store, "read", "ca/pem")).body):
        raise InvalidRequest(f"{mount.point} has no issuer yet")
    left = x509.load_pem_x509_certificate(issuer).not_valid_after_utc.timestamp() - tenant.clock.time()
    if left <= 0:
        raise InvalidRequest(f"the default issuer of {mount.point} has expired: create another one")
    csr = request.csr.public_bytes(Encoding.PEM).decode()
    incoming = Incoming(
        new_request_id(),
        "update",
        f"{mount.point}sign-verbatim",
        token=await tenant.own_token("certificate", _TOKEN_SECONDS),
        data={"csr": csr, "ttl": int(min(left, _SECONDS))},
        remote_address="127.0.0.1",
        also_store=lambda view, answer: view.put(key, _answered(request, answer).pem),
    )
    return _answered(request, await tenant.hooks.handle(incoming))


def _answered(request: Request, answer: Response) -> Pair:
    return request.answered("\n".join((answer.data["certificate"], *answer.data.get("ca_chain", ()))))
