"""Logs in to an application through the OIDC provider, and records what that issues."""

from dataclasses import replace

from caveau.tests.access_model import manual
from caveau.tests.access_model.credentials import Credential
from caveau.tests.access_model.rules import lifetimes
from caveau.tests.access_model.world import REDIRECT_URI, REFRESH_TTL_SECONDS

PROVIDER = "identity/oidc/provider/default"
_CODE_TTL_SECONDS = 300


def request_code(world, token, client_id=""):
    body = {"response_type": "code", "scope": "openid email", "redirect_uri": REDIRECT_URI, "state": "x"}
    body["client_id"] = client_id or world.application["client_id"]
    return world.client.post(token.secret, f"{PROVIDER}/authorize", **body).data.get("code")


def record_code(step, kind, token, use, **origin):
    """Record an authorization code that ``token`` has obtained."""
    world = step.world
    if world.lacks_factor(token.origin):
        step.violate(3, "a session without a required second factor authorizes an application", token.name)
    code = Credential(manual.CODE, kind, token.name, replace(token.origin, **origin), use, parent=token)
    code.expires = world.client.now + _CODE_TTL_SECONDS
    return world.ledger.add(code)


def use_code(step, code):
    """Redeem a code, which ends it, and return the reply."""
    world = step.world
    is_valid, reply = lifetimes.must_work(world, code), code.use()
    if reply and world.lacks_factor(code.origin):
        step.violate(3, f"{code.label} without a required second factor is redeemed", code.name)
    if is_valid and not reply and not code.parent.has_lost_login(world):
        step.violate("Valid credentials", f"{code.label} cannot be redeemed", code.name)
    code.use = None  # Using it again would revoke what it has issued.
    world.ledger.finish(code)
    return reply


def authorize(step, token):
    world = step.world
    if not (value := request_code(world, token)):
        return None
    body = {"grant_type": "authorization_code", "code": value, "redirect_uri": REDIRECT_URI}
    return record_code(step, "authorization code", token, lambda: _request_tokens(world, **body))


def redeem(step, code):
    world, token = step.world, code.parent
    if not (reply := use_code(step, code)):
        return
    # A direct login's applications outlive its expiry, so that users need not keep the UI open.
    row, parent = manual.ACCESS_TOKEN, None if token.direct else token
    if "refresh_token" in reply.data:
        if token.has_deleted_account:
            step.violate(4, "the session of a deleted account gets a refresh token", token.name)
        row, parent = manual.APPLICATION_LOGIN, _record_refresh_token(world, token, reply)
    value = reply.data["access_token"]

    def use():
        return world.client.send(value, "read", f"{PROVIDER}/userinfo", {"Authorization": f"Bearer {value}"})

    origin = replace(parent.origin if parent else token.origin)
    access = Credential(row, "access token", token.name, origin, use, parent=parent, is_reusable=True)
    access.expires = world.client.now + reply.data["expires_in"]
    world.ledger.add(access)
    claims = use().data
    if address := claims.get("email"):
        check_email(step, token.entity, address, is_verified=claims["email_verified"])


def record_login(world, kind, token, use, lifetime, **origin):
    """Record a refresh token or a cookie. It depends on the alias that the session's account has at this moment."""
    origin = replace(token.origin, alias=world.people.alias_of(token.account) or token.origin.alias, **origin)
    login = Credential(manual.APPLICATION_LOGIN, kind, token.name, origin, use, parent=token, is_bound=False)
    login.is_reusable, login.expires = True, world.client.now + lifetime
    return world.ledger.add(login)


def check_email(step, entity, address, *, is_verified):
    """Applications link accounts by a verified address, so only its first holder may have it verified."""
    if is_verified != (step.world.people.email_holders[address.lower()][:1] == [entity]):
        summary = "an email address is verified for a second user" if is_verified else "an email address is unverified"
        step.violate("Identities", summary, address)


def _request_tokens(world, **body):
    return world.client.post("", f"{PROVIDER}/token", **world.application, **body)


def _record_refresh_token(world, token, reply):
    def use():
        if refreshed := _request_tokens(world, grant_type="refresh_token", refresh_token=login.secret):
            login.secret = refreshed.data["refresh_token"]
        return refreshed

    login = record_login(world, "refresh token", token, use, REFRESH_TTL_SECONDS)
    login.secret = reply.data["refresh_token"]
    return login
