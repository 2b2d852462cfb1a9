"""Logs in with every credential that a user or machine ever had, and tries to read."""

import time

from caveau.framework.totp import Totp

from .world import TOTP_PERIOD_SECONDS, issuer_id

LOGIN = "(login)"


def observe(world, api, round, *, own_role_ids=False):
    """Return what each login can read on the server of ``api``, by (login, credentials) and then by target.

    ``round`` is 0, 1 or 2, and selects the TOTP code, because a code is accepted once. With ``own_role_ids``, machines
    use the role IDs of that server.
    """
    targets = {name: f"kv/data/{name}" for name in world.secrets}
    for name in ("user1", "user2"):
        targets[f"alias of {name}"] = f"identity/entity-alias/id/{api.find('identity/entity-alias/id', name) or 'none'}"
    targets |= {f"issuer {name}": f"pki/issuer/{issuer_id(api, name)}" for name in ("open", "closed")}
    access = {}
    for login in world.logins:
        role_id = api.read(f"{world.path(login)}/role-id").get("role_id") if own_role_ids else login.role_id
        for age, password in enumerate(reversed(login.passwords)):
            if login.is_machine:
                request = "auth/approle/login", {"role_id": role_id or "none", "secret_id": password}
            else:
                request = f"{world.users_mount}/login/{login.name}", {"password": password}
            # An older password is tried on its own, so that no code is used twice.
            for factor, key in [(None, None), *(enumerate(reversed(login.totp_keys)) if not age else ())]:
                token = _log_in(api, *request, key, round)
                access[login.name, age, factor] = _read_all(api, token, targets) if token else {}
    return access


def _log_in(api, path, credentials, totp_key, round):
    auth = (api.call("POST", path, credentials, token="") or {}).get("auth") or {}
    if (requirement := auth.get("mfa_requirement")) and totp_key:
        app = Totp(totp_key, period=TOTP_PERIOD_SECONDS)
        code = app.code(app.counter(time.time()) + round - 1)
        methods = {method["id"] for rule in requirement["mfa_constraints"].values() for method in rule["any"]}
        body = {"mfa_request_id": requirement["mfa_request_id"], "mfa_payload": {id: [code] for id in methods}}
        auth = (api.call("POST", "sys/mfa/validate", body, token="") or {}).get("auth") or {}
    return auth.get("client_token")


def _read_all(api, token, targets):
    """Return the value of each secret that is permitted, which is None if it is missing, and True for other targets."""
    if api.call("GET", "auth/token/lookup-self", token=token) is None:
        return {}
    access = {LOGIN: True}
    for name, path in targets.items():
        response = api.call("GET", path, token=token)
        if path.startswith("kv/") and api.status != 403:
            access[name] = response and response["data"]["data"]["value"]
        elif response:
            access[name] = True
    return access


def differences(source, destination):
    """Yield the login's name, the target, and both results, wherever the two servers differ."""
    for credentials, expected in source.items():
        actual = destination[credentials]
        for target in sorted({*expected, *actual}):
            if expected.get(target, False) != actual.get(target, False):
                yield credentials[0], target, expected.get(target, False), actual.get(target, False)
