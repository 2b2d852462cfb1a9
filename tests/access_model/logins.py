"""Logs in as a real user would, with the factors that the user holds."""

from __future__ import annotations

from caveau.tests.access_model.credentials import Credential, Token

_PENDING_LOGIN_TTL_SECONDS = 300


def start(world, account):
    """Send an account's password. The reply has a token, or an ``mfa_requirement``."""
    return world.client.post("", account.login_path, password=account.password)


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


def sources_of(account, entity):
    """Return the sources of a credential that lasts only while an account and its user stay as they are."""
    return {("password", account), ("alias", account), ("logins", entity, account.mount), ("user", entity)}


def record_token(world, name, auth, account, *, is_login=False, parent=None):
    """Record a token that a login with ``account`` or the creation of a token returned."""
    entity, batch = world.directory.successor_of(auth["entity_id"]), auth["token_type"] == "batch"
    token = Token("token", name, entity, set(), secret=auth["client_token"], accessor=auth["accessor"], batch=batch)
    token.parent = token.creator = parent
    token.is_login, token.account, token.deletions = is_login, account, account.deletions
    token.mount_path = account.mount.path
    token.token_policies = tuple(auth["token_policies"])
    token.expires = world.client.now + auth["lease_duration"]
    token.use = lambda: world.client.send(token.secret, "read", "auth/token/lookup-self")
    token.sources |= {("sessions", entity), *(("from", each) for each in token.lineage())}
    if is_login:
        token.sources |= {("logins", entity, account.mount), ("sessions", account)}
        token.sources.add(("mount", account.mount) if token.direct else ("batch logins", account.mount))
    return world.ledger.add(token)


def lost_accounts(world, entity):
    """Return the accounts whose alias an entity had last, and that have none now. They still count as its own."""
    directory, lost = world.directory, []
    for account in world.accounts.values():
        if not directory.entity_of(account) and entity == directory.successor_of(account.last_entity):
            # The directory lacks the entity that a check of the account's password has created since.
            alias = {"alias_name": account.username, "alias_mount_accessor": account.mount.accessor}
            if not world.client.send(world.client.root_token, "update", "identity/lookup/entity", **alias).data:
                lost.append(account)
    return lost


def end_sessions(world, entity, spare=None, kept=()):
    """End a user's sessions, including those that their accounts opened while they belonged to other entities."""
    for source in (entity, *world.accounts_of(entity), *lost_accounts(world, entity)):
        world.ledger.end("sessions", source, spare=spare, kept=kept)


def end_webhooks(world, entity):
    """End the webhooks of a user who is recovered. Their accounts' former entities may lose those without a login."""
    accounts = [*world.accounts_of(entity), *lost_accounts(world, entity)]
    for source in (entity, *accounts):
        world.ledger.end("recovery", source)
    former = {("recovery", world.directory.successor_of(id_)) for each in accounts for id_ in each.former_entities}
    for webhook in world.webhooks.values():
        webhook.may_end |= not webhook.login and not former.isdisjoint(webhook.sources)


def add_token(world, actor, auth, account, **origin):
    """Record a token, and hand it to ``actor``."""
    world.actors[actor] = token = record_token(world, actor, auth, account, **origin)
    world.look_up(token)
    return token


def record_pending(world, kind, account, requirement):
    """Record a login that waits for MFA."""
    entity = world.directory.entity_of(account)
    pending = Credential(kind, account.actor, entity, sources_of(account, entity) | {("sessions", entity)})
    pending.use, pending.secret = lambda: complete(world, pending.entity, requirement), account
    pending.expires = world.client.now + _PENDING_LOGIN_TTL_SECONDS
    world.ledger.add(pending)


def resume(world, account, reply):
    """Finish the login that returned ``reply``, and hand the token to the account's actor."""
    if requirement := reply.auth.get("mfa_requirement"):
        reply = complete(world, world.directory.entity_of(account), requirement)
    if reply.auth.get("client_token"):
        add_token(world, account.actor, reply.auth, account, is_login=True)


def allow_easier(world, accounts):
    """Record that these accounts may now need no more than what their auth mount requires.

    Their users may be left without a second factor, and can then enroll one with their other accounts.
    """
    for account in accounts:
        account.difficulty = min(account.difficulty, int(account.mount.requires_2fa))
        for other in world.accounts_of(entity) if (entity := world.directory.entity_of(account)) else ():
            other.difficulty = min(other.difficulty, 1)


def sign_in(client, device):
    challenge = client.post("", "identity/passkey/challenge").data
    return client.post("", "identity/passkey/login", credential=device.sign(challenge))


def add_passkey(world, entity, device, account):
    """Record a passkey, and separately its power to replace the password of ``account``."""
    passkey = world.ledger.add(Credential("passkey", "passkey", entity, {("phone", entity)}, secret=device))
    sources = {("from", passkey), ("password", account)}
    login = Credential("passkey login", "passkey login", entity, sources, secret=(device, account))
    login.use = lambda: sign_in(world.client, device)
    world.ledger.add(login)
