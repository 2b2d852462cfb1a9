"""Operations on tokens, sessions, leases, pending logins and the clock."""

from dataclasses import replace

from caveau.tests.access_model import events, logins, manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential, Token
from caveau.tests.access_model.exceptions import MayEnd
from caveau.tests.access_model.rules import recoveries
from caveau.tests.access_model.step import Impossible
from caveau.tests.access_model.world import SHORT_TTL_SECONDS

_DERIVED = {
    "child": ("auth/token/create", {}),
    "narrow": ("auth/token/create", {"policies": ["default"]}),
    "batch": ("auth/token/create", {"type": "batch"}),
    "job": ("auth/token/create/job", {"entity_alias": "job"}),
    "team": ("auth/token/create/team", {"entity_alias": "team"}),  # The role adds policies.
}


def advance_clock(step):
    step.world.client.wait(step.choose("seconds", [60, 301, SHORT_TTL_SECONDS + 1, 8 * DAY]))


def set_clock_back(step):
    """Correct the time by as little as NTP might."""
    step.world.client.set_back(step.choose("seconds", [1, 3]))


def log_in(step):
    account = step.account()
    logins.resume(step.world, account, logins.start(step.world, account))


def begin_login(step):
    """Start a login that requires MFA, and leave it pending."""
    world, account = step.world, step.account()
    if not (requirement := logins.start(world, account).auth.get("mfa_requirement")):
        raise Impossible
    logins.record_pending(world, "pending login", account, requirement)


def finish_login(step):
    pending = step.choose("login", step.world.ledger.live("pending login"))
    if reply := pending.use():
        step.world.ledger.finish(pending)
        logins.resume(step.world, pending.origin.account, reply, has_mfa=None)


def create_token(step):
    caller, (path, body) = step.member(), step.choose("kind", _DERIVED)
    if reply := step.post(path, ttl=step.choose("ttl", [SHORT_TTL_SECONDS, 20 * DAY]), **body):
        logins.add_token(step.world, step.choices["kind"], reply.auth, creator=caller)


def create_orphan(step):
    """Create a token without an entity, which is independent of its creator."""
    caller, client = step.member(), step.world.client
    path = step.choose("route", ["auth/token/create-orphan", "auth/token/create/orphan"])
    if auth := step.post(path, policies=["default"], ttl=DAY).auth:
        orphan = Credential(manual.ORPHAN, "orphan token", caller.name, replace(caller.origin), is_reusable=True)
        orphan.use = lambda: client.send(auth["client_token"], "read", "auth/token/lookup-self")
        orphan.expires = client.now + auth["lease_duration"]
        step.world.ledger.add(orphan)


def regain_entity(step):
    """Create a token without the caller's entity and policies, whose child gets that entity again from a token role."""
    world, caller = step.world, step.member()
    alias = _token_alias(world, caller.entity)
    path, body = step.choose("detour", {"orphan": ("auth/token/create-orphan", {}), "job": _DERIVED["job"]})
    if not (alias and (middle := step.post(path, policies=["member"], ttl=DAY, **body).auth)):
        return
    creator = caller if middle["orphan"] else logins.record_token(world, "detour", middle, creator=caller)
    if reply := world.client.post(middle["client_token"], "auth/token/create/own", entity_alias=alias, ttl=DAY):
        token = logins.add_token(world, "regained", reply.auth, creator=creator)
        if middle["orphan"]:  # It is independent of the caller, and belongs to no user but its entity.
            token.origin.user = token.entity
            _make_orphan(world.ledger, token)


def _token_alias(world, entity):
    """Return the name of an entity's alias for token roles, after creating it if necessary. None if that fails."""
    for alias in world.people.aliases_of(entity):
        if alias.mount is world.token_mount:
            return alias.name
    name = f"own-{len(world.people.aliases)}"
    body = {"name": name, "mount_accessor": world.token_mount.accessor, "canonical_id": entity}
    if not (reply := world.client.post(world.client.root_token, "identity/entity-alias", **body)):
        return None
    world.people.add_alias(reply.data["id"], world.token_mount, name, entity)
    return name


def renew_token(step):
    caller = step.member()
    if reply := step.post("auth/token/renew-self"):
        caller.expires = step.world.client.now + reply.auth["lease_duration"]
        if caller.has_deleted_account:
            step.violate(4, "the session of a deleted account is renewed", caller.name)


def get_lease(step):
    logins.obtain_lease(step.world, step.member())


def revoke_lease(step):
    step.actor(["admin"])
    leases = step.world.ledger.live("lease")
    lease, route = step.choose("lease", leases), step.choose("route", ["revoke", "revoke-prefix", "revoke-force"])
    if route == "revoke":
        ended = [lease] if step.post("sys/leases/revoke", lease_id=lease.secret[0]) else []
    else:
        ended = leases.values() if step.post(f"sys/leases/{route}/ssh") else []
    for each in ended:
        step.world.ledger.finish(each)


def revoke_logins(step):
    """Revoke all service tokens of an auth method by the prefix of their leases."""
    step.actor(["admin"])
    mount = step.choose("mount", {mount.name: mount for mount in step.world.auth_mounts if mount.enabled})
    if step.post(f"sys/leases/revoke-prefix/{mount.path}"):
        logins.log_out_all(step.world, mount)


def log_out(step):
    caller = step.member()
    if step.give_up("auth/token/revoke-self") and not caller.batch:
        step.world.ledger.finish(caller)


def revoke_token(step):
    step.actor()
    ledger, route = step.world.ledger, step.choose("route", ["revoke", "revoke-accessor", "revoke-orphan", "session"])
    token = step.choose(
        "token", {name: each for name, each in step.world.actors.items() if each.accessor and each.works}
    )
    path = f"identity/entity/id/{token.entity}/sessions/revoke" if route == "session" else f"auth/token/{route}"
    body = {"token": token.secret} if route in ("revoke", "revoke-orphan") else {"accessor": token.accessor}
    if not step.take_away(token.entity, "update", path, **body):
        return
    if route == "revoke-orphan":
        for child in ledger.live("token").values():
            if child.parent is token and not child.batch:
                _make_orphan(ledger, child)
    ledger.finish(token)


def _make_orphan(ledger, token):
    token.parent = None
    for credential in ledger.all:
        if token in credential.lineage():
            credential.origin.account = credential.origin.alias = None
            if credential.origin.user != credential.entity:
                credential.use = None
                ledger.excuse(credential, MayEnd.ORPHANED)


def revoke_sessions(step):
    step.actor()
    entity = step.user()
    if reply := step.take_away(entity, "update", f"identity/entity/id/{entity}/sessions/revoke", all=True):
        keeps_batch = any("Batch tokens were not revoked" in message for message in reply.messages)

        def kept(credential):
            return keeps_batch and any(isinstance(each, Token) and each.batch for each in credential.lineage())

        events.to_user(step.world, "Revoke all sessions", entity, spare=step.caller, kept=kept)


def revoke_own_sessions(step):
    caller, world = step.member(), step.world
    if not (reply := step.give_up("identity/self/sessions/revoke", all=True)):
        return
    # The policy for a user's own account reaches only the sessions of one auth mount.
    reached = [each for each in world.accounts_of(caller.entity) if not recoveries.is_named(reply, each)]

    def kept(credential):
        return "all-sessions" not in caller.policies and credential.origin.account not in reached

    events.to_user(world, "Revoke all sessions", caller.entity, spare=caller, kept=kept)
