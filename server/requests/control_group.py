"""Control groups: a request is held until enough members of the groups in its policy have approved it.

The requester gets a wrapping token instead of an answer. Approvers identify the request by the accessor of this token.
After enough approvals, unwrapping the token executes the request with the requester's permissions, and returns its
answer. The permissions are checked again at that time, because an approval does not replace a policy.
"""

from __future__ import annotations

import uuid
from collections.abc import Mapping
from dataclasses import field, fields, replace
from typing import TYPE_CHECKING, Any, Self

from ...framework import Response, View, jsontext
from ...framework.errors import InvalidRequest, MultipleErrors, PermissionDenied
from ...framework.records import dataclass
from ...framework.storage import ReadView
from ...framework.stored_record import StoredRecord, from_stored, tuples
from ..mounts.layout import cubbyhole
from ..policy import Factor
from ..tokens.tokens import TokenEntry
from .request import CoreRequest, Incoming
from .wrapping import CONTROL_POLICY, issue

if TYPE_CHECKING:
    from ..identity.records import Profile
    from ..namespaces.tenant import Tenant

DEFAULT_TTL = 24 * 3600
"""Seconds that a request is held if its policy has no ttl."""


class NeedsApproval(Exception):
    """The request is allowed after ``factors`` are satisfied. It is held for ``ttl`` seconds (0: default)."""

    def __init__(self, token: TokenEntry, factors: tuple[Factor, ...], ttl: float) -> None:
        self.token = token
        self.factors = factors
        self.ttl = ttl


@dataclass(frozen=True, slots=True)
class Approval:
    """``factors`` are the names of those to which the approval applies. ``time`` is in seconds since the epoch."""

    entity_id: str
    entity_name: str
    time: float
    factors: tuple[str, ...]

    def counts(self, factor: Factor, now: float) -> bool:
        return factor.name in self.factors and (not factor.ttl or now < self.time + factor.ttl)


@dataclass(frozen=True, slots=True)
class Waiting(StoredRecord):
    """A held request. ``token`` is the requester's, of the namespace with the id ``home`` and the entity ``entity_id``
    (empty: none)."""

    operation: str
    path: str
    namespace: str
    token: str = field(repr=False)
    home: str
    entity_id: str
    data: Mapping[str, Any] = field(repr=False)
    wrap_ttl: float | None
    factors: tuple[Factor, ...]
    approvals: tuple[Approval, ...] = ()

    def approved(self, now: float) -> bool:
        """Whether every factor has enough approvals from different entities that have not expired."""
        return all(
            sum(each.counts(factor, now) for each in self.approvals) >= factor.approvals for factor in self.factors
        )

    @classmethod
    def load(cls, raw: bytes) -> Self:
        values: dict[str, Any] = jsontext.loads(raw)
        values["factors"] = tuple(from_stored(Factor, tuples(each)) for each in values["factors"])
        values["approvals"] = tuple(from_stored(Approval, tuples(each)) for each in values["approvals"])
        return from_stored(cls, values)


async def hold(tenant: Tenant, view: View, incoming: Incoming, held: NeedsApproval) -> Response:
    """Store a request, and return the answer with its wrapping token. Raises PermissionDenied if the requester has no
    entity, since the approver could be the same person, or a token that has no use left for the approved request."""
    token = held.token
    if not token.entity_id and not all(factor.self_authorization for factor in held.factors):
        raise PermissionDenied(
            "somebody else must approve this request, but your token does not say who you are: use one with an entity, "
            "as from a login"
        )
    if token.num_uses < 0:
        raise PermissionDenied(
            "somebody else must approve this request, and your token has no use left to carry it out then: use one "
            "with at least 2 uses"
        )
    waiting = Waiting(
        operation=incoming.op,
        path=incoming.requested_path,
        namespace=incoming.namespace,
        token=incoming.token,
        home=token.namespace,
        entity_id=token.entity_id,
        data=incoming.data,
        wrap_ttl=incoming.wrap_ttl,
        factors=held.factors,
    )
    ttl = max(1, int(held.ttl or DEFAULT_TTL))
    entry, info = await issue(
        tenant, view, CONTROL_POLICY, incoming.requested_path, ttl, tenant.clock.time(), tenant.namespace.token_id
    )
    view.put(_key(entry), waiting.dump())
    return Response(wrap_info=info)


async def waiting_of(view: ReadView, entry: TokenEntry | None) -> Waiting:
    """The request that belongs to a wrapping token. Raises InvalidRequest."""
    raw = await view.get(_key(entry)) if entry is not None and entry.policies == (CONTROL_POLICY,) else None
    if raw is None:
        raise MultipleErrors("invalid wrapping token")
    return Waiting.load(raw)


async def check(tenant: Tenant, view: ReadView, entry: TokenEntry) -> Waiting:
    """The request that belongs to a wrapping token, if it is approved. Raises PermissionDenied."""
    waiting = await with_present_approvals(tenant, await waiting_of(view, entry))
    if not waiting.approved(tenant.clock.time()):
        raise PermissionDenied("request needs further approval")
    return waiting


async def with_present_approvals(tenant: Tenant, waiting: Waiting) -> Waiting:
    """The request with those of its approvals that the approvers could give now. Entities that were merged since are
    one."""
    requester = await person(tenant, waiting, waiting.entity_id)
    present = dict[str, Approval]()
    for each in waiting.approvals:
        approver = await person(tenant, waiting, each.entity_id)
        if approver is not None and not approver.entity.disabled:
            factors = _satisfied_by(approver, waiting, requester)
            present[approver.id] = replace(each, entity_id=approver.id, entity_name=approver.name, factors=factors)
    return replace(waiting, approvals=tuple(each for each in present.values() if each.factors))


async def person(tenant: Tenant, waiting: Waiting, entity_id: str) -> Profile | None:
    """An entity of the requester's namespace, which is also that of the approvers."""
    home = await tenant.home(TokenEntry(namespace=waiting.home))
    return await home.identity.profile(home.store, entity_id) if entity_id else None


async def concerns(req: CoreRequest, entry: TokenEntry, waiting: Waiting) -> bool:
    """Whether the caller has made the request that belongs to ``entry``, or can approve it. Others must not see what it
    would store."""
    caller = req.caller
    if caller.is_root or caller.key == entry.key or req.incoming.token == waiting.token:
        return True
    if caller.namespace != waiting.home:
        return False
    profile = await person(req.tenant, waiting, caller.entity_id)
    return profile is not None and (profile.id == waiting.entity_id or bool(_factors_for(profile, waiting)))


def _factors_for(profile: Profile, waiting: Waiting) -> list[Factor]:
    """The factors whose groups have this member."""
    ids, names = {group.id for group in profile.groups}, {group.name.lower() for group in profile.groups}
    return [
        factor
        for factor in waiting.factors
        if not (ids.isdisjoint(factor.group_ids) and names.isdisjoint(factor.group_names))
    ]


def _satisfied_by(approver: Profile, waiting: Waiting, requester: Profile | None) -> tuple[str, ...]:
    """The factors to which an approval applies. Without ``requester``, the approver may be the same person."""
    is_other = requester is not None and requester.id != approver.id
    return tuple(each.name for each in _factors_for(approver, waiting) if each.self_authorization or is_other)


async def approve(req: CoreRequest, entry: TokenEntry | None) -> tuple[Waiting, str]:
    """Record the approval of the caller. Returns the request, and why the approval does not count, if so. Raises
    InvalidRequest if the caller cannot approve anything."""
    caller, tenant = req.caller, req.tenant
    waiting = await waiting_of(req.root, entry)
    assert entry is not None
    if not caller.entity_id:
        raise MultipleErrors("empty entity ID")
    if caller.namespace != waiting.home:
        raise InvalidRequest("approvers must belong to the namespace of the policy that requires the approval")
    profile = await person(tenant, waiting, caller.entity_id)
    if profile is None:
        raise PermissionDenied
    requester, problem = await person(tenant, waiting, waiting.entity_id), ""
    if factors := _satisfied_by(profile, waiting, requester):
        others = tuple(each for each in waiting.approvals if each.entity_id != profile.id)
        approval = Approval(profile.id, profile.name, tenant.clock.time(), factors)
        waiting = replace(waiting, approvals=(*others, approval))
        req.root.put(_key(entry), waiting.dump())
    elif not _factors_for(profile, waiting):
        problem = "you are not in a group that may approve the request."
    elif requester is None:  # its entity was deleted, or an older version held a request of a token without one
        problem = (
            "the request may be your own: the requester's token has no entity. The request must be sent again with a "
            "token that has one."
        )
    else:
        problem = "the request is your own: somebody else must approve it."
    problem = f"This approval does not count, because {problem}" if problem else ""
    return await with_present_approvals(tenant, waiting), problem


async def release(req: CoreRequest, entry: TokenEntry) -> Response:
    """Execute the request that belongs to a wrapping token. This works once, because the token is revoked first."""
    waiting = await check(req.tenant, req.root, entry)
    if entry.key != req.caller.key:  # otherwise its only use is counted, and it is revoked after this request
        await req.tenant.tokens.trees.revoke(req.root, entry.key)
    incoming = Incoming(
        str(uuid.uuid4()),
        waiting.operation,
        waiting.path,
        token=waiting.token,
        data=waiting.data,
        wrap_ttl=req.incoming.wrap_ttl or waiting.wrap_ttl,
        remote_address=req.incoming.remote_address,
        peer=req.incoming.peer,
        namespace=waiting.namespace,
        approved=waiting.factors,
    )
    response = Response()

    async def carry_out() -> None:
        answer = await req.tenant.hooks.handle(incoming)
        for each in fields(answer):
            setattr(response, each.name, getattr(answer, each.name))

    req.after_commit.append(carry_out)
    return response


def _key(entry: TokenEntry) -> str:
    return f"{cubbyhole(entry.key)}control-group"
