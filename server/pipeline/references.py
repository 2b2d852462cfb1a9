"""Advice about the policies that a write names, but that do not exist. See ``Field.names_policy``."""

from contextlib import suppress
from typing import Final

from ...common.errors import CaveauError, NotFound
from ...framework import Params
from ...framework.messages import Advice
from ..access.requests.request import CoreRequest
from ..access.requests.subrequests import Subrequests
from ..namespaces.tenant import Tenant

_MAX_NAMES: Final = 20  # of each field


async def missing_policies(tenant: Tenant, req: CoreRequest, params: Params) -> list[str]:
    """Return a warning for each such policy that the caller could also look up by reading it."""
    warnings: list[str] = []
    for spec in params.specs.values():
        if not (kind := spec.field.names_policy) or spec.name not in params.given:
            continue
        value = getattr(params, spec.name)
        names = [value] if isinstance(value, str) else value[:_MAX_NAMES]
        for name in dict.fromkeys(name.strip().lower() if kind == "acl" else name for name in names):
            if name and "{{" not in name and Subrequests(req).may("read", f"sys/policies/{kind}/{name}"):
                with suppress(CaveauError):  # a damaged policy must not fail the write
                    if not await _exists(tenant, kind, name):
                        warnings.append(Advice(f"{spec.key}: the policy {name[:64]!r} does not exist."))
    return warnings


async def _exists(tenant: Tenant, kind: str, name: str) -> bool:
    """Read outside the request's transaction, so that advice causes no conflict."""
    if kind == "acl":
        return await tenant.policies.get(tenant.store, name) is not None
    try:
        await tenant.passwords.text(tenant.store, name)
    except NotFound:
        return False
    return True
