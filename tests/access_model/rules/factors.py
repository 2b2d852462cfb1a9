"""Rule 3: a login never becomes easier without proof or permission.

The operations check the changes that they request. These checks find the changes that nobody requested.
"""

from caveau.tests.access_model import logins

DIFFICULTIES = ("only the password", "the password and a new app", "a second factor")


def _difficulty(auth):
    """Return an index into ``DIFFICULTIES`` for the response to a correct password."""
    if not auth.get("mfa_requirement"):
        return 0
    constraints = auth["mfa_requirement"]["mfa_constraints"].values()
    return 1 if all(any(method.get("self_enrollment_enabled") for method in each["any"]) for each in constraints) else 2


def check_logins(step, *, everyone=True):
    """Try each account's password. An actor whose token no longer works completes that login."""
    world = step.world
    for account in world.accounts.values():
        needs_token = account.actor not in world.actors or not world.actors[account.actor].works
        if not (everyone or needs_token) or (account.is_idle and not world.people.entity_of(account)):
            continue
        if not (account.password and account.mount.enabled and (reply := logins.start(world, account))):
            continue
        old, account.difficulty = account.difficulty, _difficulty(reply.auth)
        if account.difficulty < old:
            detail = f"{account.path} needs {DIFFICULTIES[account.difficulty]}, and needed {DIFFICULTIES[old]}"
            step.violate(3, f"a login is easier after {step.operation}", detail)
        if needs_token:
            logins.resume(world, account, reply)
        elif reply.auth.get("client_token"):
            world.client.post(reply.auth["client_token"], "auth/token/revoke-self")


def check_passkeys(step):
    """Check that no passkey has disappeared without authorization."""
    world = step.world
    tokens = {token.entity: token for token in world.actors.values() if token.works and token.direct}
    for entity, token in tokens.items():
        held = [each for each in world.ledger.all if each.kind == "passkey" and each.entity == entity]
        if held and (reply := world.client.send(token.secret, "read", "identity/mfa/self/passkeys")):
            listed = {passkey["id"] for passkey in reply.data["passkeys"]}
            for passkey in held:
                if passkey.secret.id not in listed and not passkey.ended_by:
                    if not passkey.may_end:
                        step.violate(3, f"{step.operation} removes a passkey without proof or permission", passkey.name)
                    world.ledger.finish(passkey)
                elif passkey.secret.id in listed and passkey.ended_by and not passkey.rejected:
                    step.violate(4, f"passkey survives {passkey.ended_by}", passkey.name)
                passkey.may_end, passkey.rejected = None, bool(passkey.ended_by)
