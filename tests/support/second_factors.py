"""Users with authenticator apps and passkeys, on a server that runs in its own process."""

import time

from caveau.framework.totp import Totp
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN

SELF, TOTP = "identity/mfa/self", "identity/mfa/method/totp"
ALL = ["create", "read", "update", "delete", "list"]


def help_desk(api):
    """Return a token that manages accounts and identities, but not MFA."""
    api.policy("desk", dict.fromkeys(("auth/*", "identity/entity*", "identity/user", "sys/policies/*"), ALL))
    return api.token("desk")


def accessor(api, mount="userpass"):
    return api.read(f"sys/auth/{mount}")["accessor"]


def start_login(api, name="ann", password="secret", mount="userpass"):
    return api.write(f"auth/{mount}/login/{name}", {"password": password}, "").auth


def enable_app(api, token, **proof):
    app = Totp(api.write(f"{SELF}/generate", token=token).data["key"])
    return api.call(
        "POST", f"{SELF}/enable", {"key": app.key, "code": app.code(app.counter(time.time())), **proof}, token
    )


def add_user(api, token=None, **fields):
    """Create ann with ``identity/user``."""
    api.write("sys/auth/userpass", {"type": "userpass"})
    api.write("identity/passkey/config", {"origins": [ORIGIN]})
    return api.write("identity/user", {"name": "ann", **fields}, token).data


def accept_with_passkey(api, user, device):
    """Return whether an invitation creates the passkey."""
    invitation = {"token": user["invitation"]["token"]}
    options = api.call("POST", "identity/invitation/passkey-options", invitation, "")
    body = options.ok and invitation | {"credential": device.create(options.data)}
    return options.ok and api.call("POST", "identity/invitation/accept", body, "").ok


def passkey_login(api, device):
    credential = device.sign(api.write("identity/passkey/challenge", token="").data)
    return api.call("POST", "identity/passkey/login", {"credential": credential}, "")


def add_passkey(api, token, device, **given):
    options = api.write(f"{SELF}/passkeys/options", given or {"password": "secret"}, token).data
    api.write(f"{SELF}/passkeys/add", {"credential": device.create(options)}, token)


def user_with_passkey(api, device):
    add_user(api, password="secret")
    auth = start_login(api)
    add_passkey(api, auth["client_token"], device)
    return auth
