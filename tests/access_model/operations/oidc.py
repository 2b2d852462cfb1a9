"""Operations of an application whose users log in through the OIDC provider."""

from __future__ import annotations

from caveau.tests.access_model import logins
from caveau.tests.access_model.credentials import Credential
from caveau.tests.access_model.world import REDIRECT_URI, REFRESH_TTL_SECONDS

_PROVIDER = "identity/oidc/provider/default"
_CODE_TTL_SECONDS = 300
_ROLE = "auth/approle/role/robot"


def _request_tokens(world, **body):
    return world.client.post("", f"{_PROVIDER}/token", **world.application, **body)


def _request_code(world, token, client_id=""):
    body = {"response_type": "code", "scope": "openid", "redirect_uri": REDIRECT_URI, "state": "x"}
    body["client_id"] = client_id or world.application["client_id"]
    reply = world.client.post(token, f"{_PROVIDER}/authorize", **body)
    return reply.data.get("code")


def _authorize(step):
    world, caller = step.world, step.member()
    if not (value := _request_code(world, caller.secret)):
        return None
    sources = caller.sources | {("sessions", caller.entity), ("user", caller.entity)}
    code = Credential("authorization code", caller.name, caller.entity, sources, secret=caller)
    code.use = lambda: _request_tokens(world, grant_type="authorization_code", code=value, redirect_uri=REDIRECT_URI)
    code.expires = world.client.now + _CODE_TTL_SECONDS
    return world.ledger.add(code)


def _redeem(step, code):
    world, reply, token = step.world, code.use(), code.secret
    if not reply:
        return
    code.use = None  # Using it again would revoke the refresh token.
    world.ledger.finish(code)
    sources = {("sessions", code.entity), ("user", code.entity)} | (set() if token.direct else code.sources)
    if "refresh_token" in reply.data:
        if token.has_deleted_account:
            step.violate(4, "the session of a deleted account gets a refresh token", token.name)
        sources = token.sources | logins.sources_of(token.account, code.entity)
        # It may outlive the expiry of a login's session, so that users need not keep the UI open.
        refresh_token = Credential("refresh token", token.name, code.entity, sources, outlives_expiry=token.direct)
        sources = {("from", _add_refresh_token(world, refresh_token, reply))}
    access = Credential("access token", token.name, code.entity, sources, outlives_expiry=token.direct)
    headers = {"Authorization": f"Bearer {reply.data['access_token']}"}
    access.use = lambda: world.client.send(reply.data["access_token"], "read", f"{_PROVIDER}/userinfo", headers)
    access.expires = world.client.now + reply.data["expires_in"]
    world.ledger.add(access)


def _add_refresh_token(world, credential, reply):
    credential.secret = reply.data["refresh_token"]
    credential.expires = world.client.now + REFRESH_TTL_SECONDS

    def use():
        if refreshed := _request_tokens(world, grant_type="refresh_token", refresh_token=credential.secret):
            credential.secret = refreshed.data["refresh_token"]
        return refreshed

    credential.use = use
    return world.ledger.add(credential)


def authorize(step):
    _authorize(step)


def redeem_code(step):
    _redeem(step, step.choose("code", step.world.ledger.live("authorization code")))


def log_in_to_application(step):
    if code := _authorize(step):
        _redeem(step, code)


def log_in_to_application_with_role(step):
    """Create an AppRole if necessary, and obtain a refresh token from its login."""
    world, client = step.world, step.world.client
    client.root("update", _ROLE, role_id="robot")
    secret_id = client.root("update", f"{_ROLE}/secret-id").data["secret_id"]
    login = client.post("", "auth/approle/login", role_id="robot", secret_id=secret_id)
    if (token := login.auth.get("client_token")) and (code := _request_code(world, token)):
        reply = _request_tokens(world, grant_type="authorization_code", code=code, redirect_uri=REDIRECT_URI)
        _add_refresh_token(world, Credential("refresh token", "robot", login.auth["entity_id"], {("role",)}), reply)


def list_applications(step):
    """Assign an application to one user or group. Exactly the callers who can log in to it must see it."""
    world, caller = step.world, step.member()
    kind, _, id_ = step.holder(lambda path: path.endswith(caller.entity)).split("/")
    assigned = {"entity_ids": [], "group_ids": [], f"{kind}_ids": [id_]}
    world.client.root("update", "identity/oidc/assignment/photos", **assigned)
    settings = {"redirect_uris": [REDIRECT_URI], "assignments": ["photos"], "key": "quick"}
    world.client.root("update", "identity/oidc/client/photos", client_id="photos", **settings)
    if reply := step.send("read", "identity/self/applications"):
        is_listed = any(application["name"] == "photos" for application in reply.data["applications"])
        if is_listed != bool(_request_code(world, caller.secret, "photos")):
            step.violate("Applications", "the list differs from what the user can log in to", caller.name)


def delete_role(step):
    step.actor(["admin"])
    if step.take_away("", "delete", _ROLE):
        step.world.ledger.end("role")


def read_userinfo(step):
    step.choose("access token", step.world.ledger.live("access token")).use()


def refresh(step):
    step.choose("refresh token", step.world.ledger.live("refresh token")).use()
