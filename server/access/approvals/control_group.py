"""Control groups: a request is held until enough members of the groups in its policy have approved it.

The requester gets a wrapping token instead of a response. Approvers identify the request by that token's accessor.
After enough approvals, unwrapping the token executes the request with the requester's permissions, and returns its
response. The permissions are checked again at that time, because an approval does not replace a policy.
"""

import uuid
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import field, fields, replace
from typing import Any, NamedTuple, Self, override

from ....common.clock import Clock
from ....common.errors import InvalidRequest, MultipleErrors, PermissionDenied
from ....common.records import record_class
from ....framework import Response, View
from ....framework.formats import jsontext
from ....framework.storage import ReadView
from ....framework.stored_record import StoredRecord, from_stored, later_field, tuples
from ...mounts.layout import Namespace, token_cubbyhole_prefix
from ..policy import Factor
from ..policy.subject import Subject
from ..requests.privileged import root_view
from ..requests.request import IF_NONE_MATCH, CoreRequest, LogicalRequest
from ..tokens.tokens import TokenEntry, TokenStore
from ..wrapping.wrapping import CONTROL_POLICY, Wrapping

DEFAULT_TTL = 24 * 3600
"""Seconds that a request is held if its policy has no ttl."""


class NeedsApproval(Exception):
    """Raised when a request is allowed only once ``factors`` are satisfied. It is held for ``ttl`` seconds (0:
    default).
    """

    def __init__(self, token: TokenEntry, factors: tuple[Factor, ...], ttl: float) -> None:
        self.token = token
        self.factors = factors
        self.ttl = ttl


@record_class(frozen=True, slots=True)
class Approval:
    """One entity's approval. ``time`` is in seconds since the epoch.

    The approval counts while ``generation`` is the entity's current one (see ``identity/store/generations.py``).
    """

    entity_id: str
    entity_name: str
    time: float
    generation: str = later_field("", ignorable=True)


class Tally(NamedTuple):
    """The approvals of a request that the approvers could still give, and whether they satisfy every factor."""

    approvals: list[Approval]
    is_approved: bool


@record_class(frozen=True, slots=True)
class PendingRequest(StoredRecord):
    """A request that is waiting for approval.

    ``token`` is the requester's token, ``home`` the ID of its namespace, and ``entity_id`` its entity (empty for none).
    """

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
    if_none_match: str | None = later_field(None)

    @classmethod
    @override
    def load(cls, raw: bytes) -> Self:
        """Decode a stored pending request, including its factors and approvals."""
        values: dict[str, Any] = jsontext.loads(raw)
        values["factors"] = tuple(from_stored(Factor, tuples(record)) for record in values["factors"])
        for record in values["approvals"]:
            record.pop("factors", None)  # Releases up to 0.11.0 stored these names, which decide nothing.
        values["approvals"] = tuple(from_stored(Approval, record) for record in values["approvals"])
        return from_stored(cls, values)


@record_class(eq=False)
class ControlGroups:
    """Holds and releases requests. ``_profile`` and ``_generation`` take the IDs of a namespace and of its entity."""

    _namespace: Namespace
    _wrapping: Wrapping
    _tokens: TokenStore
    _clock: Clock
    _profile: Callable[[str, str], Awaitable[Subject | None]]
    _generation: Callable[[str, str], Awaitable[str]]
    _handle: Callable[[LogicalRequest], Awaitable[Response]]

    async def hold(self, view: View, request: LogicalRequest, required_approval: NeedsApproval) -> Response:
        """Store a request for approval, and return a response with its wrapping token.

        Raises PermissionDenied if the requester has no entity, since the approver could be the same person, if the
        token has no use left for the approved request, or if the request has a body that cannot be stored.
        """
        token = required_approval.token
        if request.content is not None:
            raise PermissionDenied("this request requires approval by another user, but an upload cannot be held")
        if not token.entity_id and not all(factor.self_authorization for factor in required_approval.factors):
            raise PermissionDenied(
                "this request requires approval by another user, but your token has no entity: use a token "
                "with an entity, such as one issued at login"
            )
        if token.num_uses < 0:
            raise PermissionDenied(
                "this request requires approval by another user, and your token has no uses left to complete "
                "it afterwards: use a token with at least 2 uses"
            )
        pending = PendingRequest(
            operation=request.op,
            path=request.requested_path,
            namespace=request.namespace,
            token=request.token,
            home=token.namespace,
            entity_id=token.entity_id,
            data=request.data,
            wrap_ttl=request.wrap_ttl,
            factors=required_approval.factors,
            if_none_match=request.headers[IF_NONE_MATCH] if request.only_creates else None,
        )
        ttl = max(1, int(required_approval.ttl or DEFAULT_TTL))
        entry, info = await self._wrapping.issue_token(
            view, CONTROL_POLICY, request.requested_path, ttl, self._clock.time(), self._namespace.token_id
        )
        view.put(_key(entry), pending.dump())
        info.approval_required = True
        return Response(wrap_info=info)

    async def check(self, view: ReadView, entry: TokenEntry) -> PendingRequest:
        """Return the pending request of a control group token. Raises PermissionDenied unless it is approved."""
        pending = await load_pending_request(view, entry)
        if not (await self.tally(view, pending)).is_approved:
            raise PermissionDenied("request needs further approval")
        return pending

    async def tally(self, view: ReadView, pending: PendingRequest) -> Tally:
        """Judge a request's approvals by the approvers' current groups. Merged entities count once."""
        requesters, now = await self._requesters(view, pending), self._clock.time()
        valid, counts = dict[str, Approval](), Counter[Factor]()
        for approval in reversed(pending.approvals):  # An entity's latest approval is the one that counts.
            approver = await self.entity_profile(pending, approval.entity_id)
            if approver is None or approver.disabled or approver.id in valid:
                continue
            if approval.generation != await self._generation(pending.home, approval.entity_id):
                continue  # A thief may have given it.
            if factors := _satisfied_by(approver, pending, requesters):
                valid[approver.id] = replace(approval, entity_id=approver.id, entity_name=approver.name)
                counts.update({factor for factor in factors if not factor.ttl or now < approval.time + factor.ttl})
        is_approved = all(counts[factor] >= factor.approvals for factor in pending.factors)
        return Tally([*reversed(valid.values())], is_approved)

    async def _requesters(self, view: ReadView, pending: PendingRequest) -> set[str]:
        """Return the IDs of the requester's entity and of those that created its token. Without an entity, of none."""
        if (requester := await self.entity_profile(pending, pending.entity_id)) is None:
            return set()
        token = await self._tokens.lookup(view, pending.token)
        return {requester.id} | (await self._creators(pending, token) if token else set())

    async def _creators(self, pending: PendingRequest, token: TokenEntry) -> set[str]:
        """Return the IDs of the other entities that have created a token, and so may hold it."""
        ids = [id_ for id_, namespace in token.creators if namespace == pending.home]
        return {profile.id for id_ in ids if (profile := await self.entity_profile(pending, id_))}

    async def entity_profile(self, pending: PendingRequest, entity_id: str) -> Subject | None:
        """Return an entity's profile from the requester's namespace, which is also that of the approvers."""
        return await self._profile(pending.home, entity_id)

    async def can_run(self, view: ReadView, pending: PendingRequest) -> bool:
        """Return whether the requester's token still works."""
        requester = await self.entity_profile(pending, pending.entity_id)
        return not (requester and requester.disabled) and await self._tokens.lookup(view, pending.token) is not None

    async def is_participant(self, req: CoreRequest, entry: TokenEntry, pending: PendingRequest) -> bool:
        """Return whether the caller made the request of ``entry`` or can approve it. Others must not see its data."""
        caller = req.caller
        if caller.is_root or caller.key == entry.key or req.logical_request.token == pending.token:
            return True
        if caller.namespace != pending.home:
            return False
        profile = await self.entity_profile(pending, caller.entity_id)
        return profile is not None and (profile.id == pending.entity_id or bool(_factors_for(profile, pending)))

    async def approve(self, req: CoreRequest, entry: TokenEntry | None) -> tuple[bool, str]:
        """Record the caller's approval. Return whether the request is approved, and why this approval does not count
        (empty if it does).

        Raises InvalidRequest if the caller cannot be an approver.
        """
        caller = req.caller
        pending = await load_pending_request(root_view(req), entry)
        assert entry is not None
        if not caller.entity_id:
            raise MultipleErrors("empty entity ID")
        if caller.namespace != pending.home:
            raise InvalidRequest("approvers must belong to the namespace of the policy that requires the approval")
        profile = await self.entity_profile(pending, caller.entity_id)
        if profile is None:
            raise PermissionDenied
        if not await self.can_run(root_view(req), pending):
            return False, (
                "This approval does not count, because the requester is disabled, or their token has expired or was "
                "revoked."
            )
        requesters, problem = await self._requesters(root_view(req), pending), ""
        factors = _satisfied_by(profile, pending, requesters)
        # A stored approval does not record its token, and later counts for every factor of the approver's groups.
        requester = await self.entity_profile(pending, pending.entity_id)
        is_own_token = requester is not None and requester.id in await self._creators(pending, caller)
        if is_own_token and not all(factor.self_authorization for factor in pending.factors):
            problem = "the requester has created your token: approve with a token from your own login."
        elif factors:
            others = tuple(previous for previous in pending.approvals if previous.entity_id != profile.id)
            generation = await self._generation(pending.home, profile.id)
            approval = Approval(profile.id, profile.name, self._clock.time(), generation)
            pending = replace(pending, approvals=(*others, approval))
            root_view(req).put(_key(entry), pending.dump())
        elif not _factors_for(profile, pending):
            problem = "you are not in a group that may approve the request."
        elif requester is None:  # its entity was deleted, or an older version held a request of a token without one
            problem = (
                "the request may be your own: the requester's token has no entity. The request must be sent again "
                "with a token that has one."
            )
        else:
            problem = "the request is your own: another user must approve it."
        problem = f"This approval does not count, because {problem}" if problem else ""
        return (await self.tally(root_view(req), pending)).is_approved, problem

    async def release(self, req: CoreRequest, entry: TokenEntry) -> Response:
        """Execute the approved request of a control group token. This works once, because the token is revoked
        first."""
        pending = await self.check(root_view(req), entry)
        if entry.key != req.caller.key:  # otherwise its only use is counted, and it is revoked after this request
            await self._tokens.trees.revoke(root_view(req), entry.key)
        request = LogicalRequest(
            str(uuid.uuid4()),
            pending.operation,
            pending.path,
            token=pending.token,
            data=pending.data,
            headers={} if pending.if_none_match is None else {IF_NONE_MATCH: pending.if_none_match},
            wrap_ttl=req.logical_request.wrap_ttl or pending.wrap_ttl,
            remote_address=req.logical_request.remote_address,
            peer=req.logical_request.peer,
            namespace=pending.namespace,
            approved=pending.factors,
        )
        response = Response()

        async def execute() -> None:
            result = await self._handle(request)
            for response_field in fields(result):
                setattr(response, response_field.name, getattr(result, response_field.name))

        req.after_commit.append(execute)
        return response


async def load_pending_request(view: ReadView, entry: TokenEntry | None) -> PendingRequest:
    """Load the pending request of a control group token. Raises InvalidRequest if there is none."""
    raw = await view.get(_key(entry)) if entry is not None and entry.policies == (CONTROL_POLICY,) else None
    if raw is None:
        raise MultipleErrors("invalid wrapping token")
    return PendingRequest.load(raw)


def _factors_for(profile: Subject, pending: PendingRequest) -> list[Factor]:
    ids, names = {group.id for group in profile.groups}, {group.name.lower() for group in profile.groups}
    return [
        factor
        for factor in pending.factors
        if not (ids.isdisjoint(factor.group_ids) and names.isdisjoint(factor.group_names))
    ]


def _satisfied_by(approver: Subject, pending: PendingRequest, requesters: Collection[str]) -> list[Factor]:
    """Return the factors to which an approval applies. Without ``requesters``, the approver is assumed to be one."""
    is_other = bool(requesters) and approver.id not in requesters
    return [factor for factor in _factors_for(approver, pending) if factor.self_authorization or is_other]


def _key(entry: TokenEntry) -> str:
    return f"{token_cubbyhole_prefix(entry.key)}control-group"
