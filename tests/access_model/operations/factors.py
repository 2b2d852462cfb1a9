"""Operations on authenticator apps, recovery codes, passkeys and login enforcements."""

from caveau.tests.access_model import events, logins, manual
from caveau.tests.access_model.credentials import App, Credential, Origin, key_in
from caveau.tests.access_model.exceptions import MayBeEasier
from caveau.tests.access_model.rules import recoveries
from caveau.tests.access_model.step import Impossible
from caveau.tests.access_model.world import may_administer_mfa
from caveau.tests.server.identity.passkeys.authenticator import Authenticator

FACTORS = ("app", "recovery codes", "passkey")
_SELF = "identity/mfa/self"


def _turn_off(step, entity):
    logins.allow_easier(step.world, step.world.accounts_of(entity), MayBeEasier.FACTOR_REMOVED)


def _remove_app(world, entity, method):
    for app in world.ledger.live("app", entity).values():
        if app.secret.method == method:
            world.ledger.finish(app)


def _add_app(world, entity, app):
    _remove_app(world, entity, app.method)
    world.ledger.add(Credential(manual.FACTOR, "app", "app", Origin(entity), secret=app))


def _add_recovery_codes(world, entity, data):
    if codes := data.get("recovery_codes"):
        for old in world.ledger.live("recovery codes", entity).values():
            world.ledger.finish(old)
        world.ledger.add(Credential(manual.FACTOR, "recovery codes", "codes", Origin(entity), secret=list(codes)))


def _proof(step):
    """Choose how the caller confirms a change. Return the parameters, and whether they prove one of its factors."""
    world, caller = step.world, step.caller
    held = {each.name: each for each in world.ledger.all if each.kind in FACTORS and each.secret}
    own = [name for name, each in held.items() if each.entity == caller.entity and not each.ended_by]
    factor = step.choose("proof", {"nothing": None, "password": None} | held, own or ["password"])
    account = caller.account
    body = {"password": account.password} if account and account.password and step.choices["proof"] != "nothing" else {}
    if factor and factor.kind == "passkey":
        if challenge := step.post(f"{_SELF}/passkeys/challenge"):
            body["current_passkey"] = factor.secret.sign(challenge.data)
    elif factor:
        body["current_code"] = factor.secret.code(world.client) if factor.kind == "app" else factor.secret.pop()
    return body, step.choices["proof"] in own


def _check_own_change(step, proven, *, confirmed=True):
    """Check a change that the server has let the caller make to its own factors."""
    if may_administer_mfa(step.caller):
        return
    world, entity = step.world, step.caller.entity
    needs_factor = entity in world.directory.two_factor or (
        world.ledger.live("passkey login", entity) and not any(each.password for each in world.accounts_of(entity))
    )
    if "no-self-service" in step.caller.policies:
        step.violate(3, f"{step.operation} ignores the deny rule for self-service")
    elif not step.caller.direct:
        step.violate(3, "a token that no login issued changes a factor")
    elif not proven and (needs_factor or not confirmed):
        step.violate(3, "a factor changes without proof of a current one")


def _check_administrator(step):
    if not may_administer_mfa(step.caller):
        step.violate(3, "a factor or requirement changes without the permission to administer MFA")


def enable_app(step):
    caller = step.member()
    proof, proven = _proof(step)
    if generated := step.post(f"{_SELF}/generate"):
        app = App(generated.data["key"], step.world.method_name(generated.data.get("method_id")))
        if reply := step.post(f"{_SELF}/enable", key=app.key, code=app.code(step.world.client), **proof):
            _check_own_change(step, proven)
            _add_app(step.world, caller.entity, app)
            _add_recovery_codes(step.world, caller.entity, reply.data)


def disable_2fa(step):
    caller = step.member()
    proof, proven = _proof(step)
    if step.post(f"{_SELF}/disable", **proof) and caller.entity in step.world.directory.two_factor:
        _check_own_change(step, proven)
        _turn_off(step, caller.entity)


def replace_recovery_codes(step):
    caller = step.member()
    proof, proven = _proof(step)
    if reply := step.post(f"{_SELF}/recovery-codes", **proof):
        _check_own_change(step, proven)
        _add_recovery_codes(step.world, caller.entity, reply.data)


def _method(step):
    methods = step.world.totp_methods()
    return step.choose("method", methods), step.choices["method"]


def generate_key(step):
    """Obtain a TOTP key through Vault's API."""
    caller, (method, name) = step.member(), _method(step)
    proof, proven = _proof(step)
    reply = step.post("identity/mfa/method/totp/generate", method_id=method, **proof)
    if reply.data.get("url"):
        _check_own_change(step, proven)
        _add_app(step.world, caller.entity, App(key_in(reply.data), name))


def issue_key(step):
    step.actor()
    entity, (method, name) = step.user(), _method(step)
    reply = step.post("identity/mfa/method/totp/admin-generate", method_id=method, entity_id=entity)
    if reply.data.get("url"):
        _check_administrator(step)
        _add_app(step.world, entity, App(key_in(reply.data), name))


def destroy_key(step):
    step.actor()
    entity, (method, name) = step.user(), _method(step)
    if step.take_away(entity, "update", "identity/mfa/method/totp/admin-destroy", method_id=method, entity_id=entity):
        _check_administrator(step)
        _turn_off(step, entity)
        _remove_app(step.world, entity, name)


def lost_phone(step):
    step.actor()
    entity = step.user()
    old_passwords = recoveries.passwords_of(step.world, entity)
    if reply := step.take_away(entity, "update", f"identity/entity/id/{entity}/lost-phone"):
        recoveries.check_old_passwords(step, old_passwords, reply)

        def kept(credential):
            return not may_administer_mfa(step.caller) and credential.kind in (*FACTORS, "passkey login")

        events.to_user(step.world, "Lost phone", entity, spare=step.caller, kept=kept)
        if may_administer_mfa(step.caller):
            _turn_off(step, entity)


def add_passkey(step):
    caller, device = step.member(), Authenticator()
    proof, proven = _proof(step)
    options = step.post(f"{_SELF}/passkeys/options", **proof)
    if options and step.post(f"{_SELF}/passkeys/add", name="Phone", credential=device.create(options.data)):
        _check_own_change(step, proven, confirmed="password" in proof)
        # After a merge or a change of aliases, the user's account is not the one with which the caller logged in.
        linked = (each for each in step.world.accounts_of(caller.entity) if each.mount is caller.account.mount)
        logins.add_passkey(step.world, caller.entity, device, next(linked, caller.account))


def remove_passkey(step):
    caller, ledger = step.member(), step.world.ledger
    passkey = step.choose("passkey", ledger.live("passkey"), ledger.live("passkey", caller.entity))
    proof, proven = _proof(step)
    if step.post(f"{_SELF}/passkeys/remove", id=passkey.secret.id, **proof) and passkey.entity == caller.entity:
        _check_own_change(step, proven, confirmed="password" in proof)
        ledger.finish(passkey)
        _turn_off(step, caller.entity)


def require_passkey(step):
    caller = step.member()
    proof, proven = _proof(step)
    if reply := step.post(f"{_SELF}/passkeys/require", **proof):
        _check_own_change(step, proven, confirmed=False)
        _add_recovery_codes(step.world, caller.entity, reply.data)


def log_in_with_passkey(step):
    login = step.choose("passkey", step.world.ledger.live("passkey login"))
    logins.resume(step.world, login.origin.account, login.use(), has_mfa=True)


def enroll_at_login(step):
    """Set up an app during a login, with nothing but the password."""
    world, account = step.world, step.account()
    requirement = logins.start(world, account).auth.get("mfa_requirement")
    if not requirement:
        raise Impossible
    methods = {each["any"][0].get("name", ""): each["any"][0]["id"] for each in requirement["mfa_constraints"].values()}
    body = {"mfa_request_id": requirement["mfa_request_id"], "mfa_method_id": step.choose("method", methods)}
    if enrollment := world.client.post("", "identity/mfa/login-enrollment", **body):
        app = App(key_in(enrollment.data), step.choices["method"])
        if reply := logins.complete(world, "nobody", requirement, app):
            entity = logins.add_token(world, account.actor, reply.auth, account=account, has_mfa=True).entity
            if entity in world.directory.two_factor:
                step.violate(3, "a user who has 2FA enrolls another app with only the password")
            _add_app(world, entity, app)
            _add_recovery_codes(world, entity, enrollment.data)


def require_2fa(step):
    step.actor()
    mount = step.choose("auth mount", {mount.name: mount for mount in step.world.auth_mounts if mount.enabled})
    required = step.choose("required", [True, False], [True])
    if step.post("identity/mfa/require", mount_accessor=mount.accessor, required=required):
        if required != mount.requires_2fa:
            _check_administrator(step)
        mount.requires_2fa = required
        if not required:
            logins.allow_easier(
                step.world,
                [each for each in step.world.accounts.values() if each.mount is mount],
                MayBeEasier.REQUIREMENT_REMOVED,
            )


def enforce(step):
    """Create a login enforcement of an administrator's own."""
    step.actor()
    world, name = step.world, f"enforcement-{len(step.world.enforcements)}"
    targets = {mount.name: {"auth_method_accessors": [mount.accessor]} for mount in world.auth_mounts}
    targets |= {user: {"identity_entity_ids": [id_]} for user, id_ in world.users().items()}
    targets |= {group: {"identity_group_ids": [id_]} for group, id_ in sorted(world.directory.groups.items())}
    methods = {"app": [world.phone_method], "either": [world.phone_method, "passkey"], "passkey": ["passkey"]}
    body = step.choose("for", targets) | {"mfa_method_ids": step.choose("methods", methods)}
    body |= step.choose("mode", {"always": {}} | {mode: {mode: True} for mode in ("with_key_only", "self_enrollment")})
    if step.post(f"identity/mfa/login-enforcement/{name}", **body):
        _check_administrator(step)
        mounts = {mount.accessor: mount for mount in world.auth_mounts}
        (target,) = targets[step.choices["for"]].values()
        world.enforcements[name] = None if "with_key_only" in body else mounts.get(target[0], target[0])
        world.enforced_groups |= "identity_group_ids" in body


def delete_enforcement(step):
    step.actor()
    world = step.world
    if step.send("delete", f"identity/mfa/login-enforcement/{step.choose('name', list(world.enforcements))}"):
        _check_administrator(step)
        world.enforcements[step.choices["name"]] = None
        logins.allow_easier(step.world, world.accounts.values(), MayBeEasier.REQUIREMENT_REMOVED)
