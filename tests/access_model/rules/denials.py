"""The server does not deny a request that Vault or the documentation allows, and no request causes a server error."""

import re

from caveau.tests.access_model import policies

_REVOKE = ("auth/token/revoke-accessor",)
_MFA = ("identity/mfa/method/totp/admin-destroy", "identity/mfa/method/totp/admin-generate")
_USERS = ("auth/userpass/users/x", "identity/entity", "identity/entity/id/x", "identity/entity-alias")
_GRANT = ("sys/policies/acl/grant-x", "identity/entity/id/x", "identity/group/id/x")
_CERTIFICATES = ("identity/certificate-name/x", "pki/sign-verbatim")
_ALSO_NEEDS = {
    r"identity/entity/id/[^/]+/sessions/revoke": _REVOKE,
    r"identity/entity/id/[^/]+/lost-phone": _REVOKE + _MFA,
    r"identity/entity/id/[^/]+/(offboard|reset-password|invitation)|identity/user": _REVOKE + _MFA + _USERS + _GRANT,
    r"identity/machine.*": _REVOKE + _MFA + _USERS + _GRANT + _CERTIFICATES,
    r"identity/certificate-name/.*": ("auth/approle/role/nas", "pki/sign-verbatim"),
    r"identity/(entity|group).*|auth/[^/]+/users/.*": _MFA,
    r"identity/mfa/require": ("identity/mfa/login-enforcement/x", "identity/mfa/method/totp/x"),
    r"sys/(grants/.*|remount|mounts/[^/]+/tune)": _GRANT,
}
"""Paths that are always enough for the subrequests of a route. As in Vault, other routes need only their own path."""
_ALLOWED_BY_DEFAULT = r"auth/token/(renew|revoke)-self|identity/self/applications"
_SELF_SERVICE = r"identity/mfa/self/generate"
_NEEDS_PROOF = r"identity/mfa/(self/.*|method/totp/generate)"


def check_replies(step, requests):
    for method, path, reply in requests:
        if reply.status >= 500:
            step.violate("Allowed requests", f"{step.operation} causes a server error", f"{method} {path}: {reply}")
    for method, path, reply in step.denied:
        if step.caller.works and _is_allowed(step.world, step.caller, method, path):
            detail = f"{step.caller.name} may {method} {path}: {' '.join(reply.messages)}"
            step.violate("Allowed requests", f"{step.operation} is denied", detail)


def _is_allowed(world, caller, method, path):
    """Return True only if the request is certainly allowed."""
    rules = world.rules_for(caller.entity, caller.policies)
    verdict = policies.verdict(rules, path)
    if verdict.denied or verdict.constrained:
        return False
    # The default policy's rule for reading one's own entity has priority. A password reset may update that entity.
    if caller.entity and path.removesuffix("/reset-password").endswith(caller.entity):
        return False
    if re.fullmatch(_ALLOWED_BY_DEFAULT, path):
        return True
    if re.fullmatch(_SELF_SERVICE, path):
        return caller.direct and not caller.has_deleted_account
    if re.fullmatch(_NEEDS_PROOF, path):
        return False
    writes_webhook = method == "update" and path.startswith("sys/events/webhooks/")
    if writes_webhook and caller.has_lost_login(world):
        return False  # The webhook would receive nothing.
    if writes_webhook and caller.login and caller.login.mount_path != caller.login.account.mount.path:
        return False  # A batch token outlives a move, but names its auth method only by the old path.
    if path.endswith("/change-password") and "userpass-own-login" in caller.policies:
        own = [each for each in world.accounts_of(caller.entity) if each.mount is world.auth_mounts[0]]
        if any(path.startswith(f"{each.path}/") for each in own):
            return True
    if path in ("sys/move", "sys/copy"):
        return all(_may_do_everything(rules, mount.api_path(name, endpoint)) for mount, name, endpoint in _kv(world))
    others = next((paths for route, paths in _ALSO_NEEDS.items() if re.fullmatch(route, path)), ())
    return all(_may_do_everything(rules, each) for each in (path, *others))


def _kv(world):
    return [(mount, name, endpoint) for mount, name in world.directory.secrets for endpoint in ("data", "metadata")]


def _may_do_everything(rules, path):
    verdict = policies.verdict(rules, path)
    return verdict.allowed >= set(policies.EVERYTHING) and not verdict.denied
