"""Logs in as a real user would, with the factors that the user holds, and records what that issues."""

from dataclasses import replace

from caveau.tests.access_model import manual
from caveau.tests.access_model.credentials import Credential, Origin, Token
from caveau.tests.access_model.exceptions import MayBeEasier

_PENDING_LOGIN_TTL_SECONDS = 300


def start(world, account):
    """Send an account's password. The reply has a token, or an ``mfa_requirement``."""
    reply = world.client.post("", account.login_path, password=account.password)
    if reply and not world.people.alias_of(account):
        world.meet_newcomers()
    return reply


def complete(world, entity, requirement, extra=None):
    """Send the factors that a pending login requires. ``extra`` is an app that the user is enrolling."""
    client, payload = world.client, {}
    passkey = requirement.get("passkey") or {"constraints": ()}
    offered = {each["id"] for each in passkey.get("options", {}).get("allowCredentials", ())}
    devices = [each.secret for each in world.ledger.live("passkey", entity).values() if each.secret.id in offered]
    apps = {each.secret.method: each.secret for each in world.ledger.live("app", entity).values()}
    apps |= {extra.method: extra} if extra else {}
    for name, constraint in requirement["mfa_constraints"].items():
        method = constraint["any"][0]
        if devices and name in passkey["constraints"]:
            payload["passkey"] = [devices[-1].sign(passkey["options"])]
        elif method.get("name") in apps and method["id"] not in payload:
            payload[method["id"]] = [apps[method["name"]].code(client)]
    return client.post("", "sys/mfa/validate", mfa_request_id=requirement["mfa_request_id"], mfa_payload=payload)


def origin_of(world, account, **fields):
    """Return the origin of what is issued for an account at this moment."""
    if not world.people.alias_of(account):
        world.meet_newcomers()
    alias = world.people.alias_of(account)
    return Origin(alias.entity, alias.entity, account, alias, account.username, **fields)


def record_token(world, name, auth, *, account=None, has_mfa=False, creator=None):
    """Record a token that a login with ``account`` has returned, or that ``creator`` has created."""
    entity, batch = world.people.successor_of(auth["entity_id"]), auth["token_type"] == "batch"
    if account:
        origin = origin_of(world, account, has_mfa=has_mfa)
        assert origin.entity == entity, f"{name} has logged in as another user"
    else:
        origin = replace(creator.origin, entity=entity)
    row = manual.BATCH_TOKEN if batch and account else manual.TOKEN
    token = Token(row, "token", name, origin, parent=creator, is_reusable=True, secret=auth["client_token"])
    token.accessor, token.batch, token.token_policies = auth["accessor"], batch, tuple(auth["token_policies"])
    token.is_login, token.account = bool(account), account or creator.account
    token.deletions, token.mount_path = token.account.deletions, token.account.mount.path
    token.ancestors = (*creator.ancestors, creator) if creator else ()
    own_ancestors = (each for each in token.ancestors if each.entity == entity)
    token.ancestors_policies = frozenset(name for each in own_ancestors for name in each.token_policies)
    token.expires = world.client.now + auth["lease_duration"]
    token.use = lambda: world.client.send(token.secret, "read", "auth/token/lookup-self")
    return world.ledger.add(token)


def add_token(world, actor, auth, **origin):
    """Record a token, and hand it to ``actor``."""
    world.actors[actor] = token = record_token(world, actor, auth, **origin)
    world.look_up(token)
    return token


def obtain_lease(world, token):
    client = world.client
    if reply := client.post(token.secret, "ssh/creds/nas", ip="10.0.0.7"):
        row = manual.BATCH_LEASE if token.row is manual.BATCH_TOKEN else manual.LEASE
        lease = Credential(row, "lease", token.name, replace(token.origin), parent=token, is_reusable=True)
        lease.use = lambda: client.post(client.root_token, "sys/leases/lookup", lease_id=reply.lease_id)
        lease.secret, lease.expires = [reply.lease_id], client.now + reply.lease_duration
        world.ledger.add(lease)


def log_out_all(world, mount):
    """Record that the stored tokens of an auth method are revoked, each as by a logout."""
    for token in world.ledger.live("token").values():
        if token.direct and token.origin.mount is mount and token.expires > world.client.now:
            world.ledger.finish(token)


def record_pending(world, kind, account, requirement):
    """Record a login that waits for MFA."""
    pending = Credential(manual.PENDING_LOGIN, kind, account.actor, origin_of(world, account))
    pending.use = lambda: complete(world, pending.entity, requirement)
    pending.expires = world.client.now + _PENDING_LOGIN_TTL_SECONDS
    world.ledger.add(pending)


def resume(world, account, reply, *, has_mfa=False):
    """Finish the login that returned ``reply``, and hand the token to the account's actor."""
    if requirement := reply.auth.get("mfa_requirement"):
        reply, has_mfa = complete(world, world.people.entity_of(account), requirement), True
    if reply.auth.get("client_token"):
        add_token(world, account.actor, reply.auth, account=account, has_mfa=has_mfa)


def allow_easier(world, accounts, reason):
    """Record that these accounts may now need no more than what their auth mount requires.

    Their users may be left without a second factor, and can then enroll one with their other accounts.
    """
    assert reason in MayBeEasier
    for account in accounts:
        account.difficulty = min(account.difficulty, int(account.mount.requires_2fa))
        for other in world.accounts_of(entity) if (entity := world.people.entity_of(account)) else ():
            other.difficulty = min(other.difficulty, 1)


def sign_in(client, device):
    challenge = client.post("", "identity/passkey/challenge").data
    return client.post("", "identity/passkey/login", credential=device.sign(challenge))


def add_passkey(world, entity, device, account):
    """Record a passkey, and separately its power to replace the password of ``account``."""
    origin = Origin(entity, entity, account)
    passkey = world.ledger.add(Credential(manual.FACTOR, "passkey", "passkey", origin, secret=device))
    login = Credential(manual.PASSKEY_LOGIN, "passkey login", "passkey login", replace(origin), parent=passkey)
    login.use, login.secret = lambda: sign_in(world.client, device), device
    world.ledger.add(login)
