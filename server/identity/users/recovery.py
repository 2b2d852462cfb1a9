"""What is true after a password reset or a lost phone: which logins remain, and what their user still needs."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from ....common.errors import StorageDamaged
from ...access.requests.request import CoreRequest
from ..accounts import Accounts, Login, visible_name
from ..mfa.enforcer import MfaEnforcer
from ..mfa.status import TwoFactor, TwoFactorStatus
from ..passkeys.ceremonies import Ceremonies
from ..store.mfa_records import PASSKEY_METHOD_ID, Enforcement
from ..store.records import Entity, Profile
from ..store.store import IdentityStore

DISABLED_WARNING: Final = (
    "The user is disabled. Enable them before you create an invitation, because enabling withdraws it."
)
# The user takes these steps in this order. A key would keep an invitation from creating a passkey.
_STEPS: Final = {
    "enable": DISABLED_WARNING,
    "set_password": "An account of the user at {mount} has no password, and no passkey for it. Reset its password.",
    "invite": (
        "The enforcement {enforcement} requires a passkey. An administrator who manages MFA must reset the password "
        "(caveau user reset-password), and the user must create a passkey with that invitation."
    ),
    "create_passkey": "The enforcement {enforcement} requires a passkey. The user must create it with the invitation.",
    "exempt": (
        "The user has no factor for the enforcement {enforcement}, and no invitation can create one. Exempt them from "
        "it until they have added one on their account page."
    ),
    # A passkey can leave a hidden key, which admin-generate does not replace.
    "issue_key": (
        "The user needs a TOTP key. As the last step, an administrator who manages MFA must write admin-destroy and "
        "then admin-generate of identity/mfa/method/totp, with method_id={method_id} and entity_id={entity_id}."
    ),
    "recovery_code": (
        "The enforcement {enforcement} now accepts only one of the user's recovery codes. If they have none, use Lost "
        "phone (caveau user lost-phone), and then reset the password again."
    ),
    "replace_device": (
        "The enforcement {enforcement} uses Duo, Okta or PingID. Remove the lost phone there, and enroll a new one."
    ),
}
PASSKEY_STEPS: Final = frozenset({"invite", "create_passkey", "exempt"})


class Need(NamedTuple):
    """A step, from ``_STEPS``, without which a login cannot be completed."""

    action: str
    login: Login
    enforcement: str = ""
    method_id: str = ""


class _Factors(NamedTuple):
    """What a user has. ``passkey_step`` is the step that would give them a passkey."""

    profile: Profile
    status: TwoFactorStatus
    has_passkey: bool
    passkey_step: str


@dataclass
class Recovery:
    _identity: IdentityStore
    _accounts: Accounts
    _mfa: MfaEnforcer
    _two_factor: TwoFactor
    _ceremonies: Ceremonies

    async def remaining_logins(self, req: CoreRequest, entity: Entity, replaced: Login | None = None) -> list[str]:
        """Return the ``visible_name`` of each login whose account may still exist, except the ``replaced`` one."""
        names = []
        for login in await self._accounts.logins(req, entity):
            is_replaced = replaced is not None and login.key == replaced.key
            if login.type != "token" and not is_replaced and await self._accounts.may_exist(req, login):
                names.append(visible_name(req, entity, login))
        return names

    async def needs(self, req: CoreRequest, entity: Entity) -> list[Need]:
        """Return what the user still needs for their logins on enabled mounts. It includes every external factor."""
        current = await self._accounts.logins(req, entity, former=False)
        logins = [login for login in current if login.mount is not None and login.type != "token"]
        factors = await self._factors(req, entity, logins)
        needs = await self._factor_needs(req, logins, factors, may_enroll=True)
        if needs:  # Once users have any second factor, they can no longer set up another one during a login.
            needs = await self._factor_needs(req, logins, factors, may_enroll=False)
        for login in logins:
            with suppress(StorageDamaged):  # The user's other logins may still need a new key.
                account = await self._accounts.account_of(req, login)
                if account and await account.is_passkey_only(req):  # A recovery removes or unbinds its passkeys.
                    needs.append(Need("set_password", login))
        if entity.disabled:
            needs += [Need("enable", login) for login in logins]
        return sorted(needs, key=lambda need: list(_STEPS).index(need.action))

    async def _factors(self, req: CoreRequest, entity: Entity, logins: Collection[Login]) -> _Factors:
        profile = await self._identity.profile_of(req, entity.id)
        status = await self._two_factor.status(req, profile)
        invitation = await self._identity.invitations.get(self._identity.view(req), entity.id)
        has_account, relying_party = any(login.type == "userpass" for login in logins), None
        with suppress(StorageDamaged):  # Nobody can create a passkey then, but a TOTP key still works.
            relying_party = await self._ceremonies.find_relying_party(req)
        if status.enabled or not has_account or relying_party is None:
            step = "exempt"
        elif invitation is not None and (invitation.assigns_passkey or not status.is_assigned(PASSKEY_METHOD_ID)):
            step = "create_passkey"
        else:
            step = "invite"
        return _Factors(profile, status, bool(await self._ceremonies.usable_passkeys(req, profile)), step)

    async def _factor_needs(
        self, req: CoreRequest, logins: Collection[Login], factors: _Factors, *, may_enroll: bool
    ) -> list[Need]:
        view, needs = self._identity.view(req), list[Need]()
        for login in logins:
            assert login.mount is not None
            rules = await self._mfa.required_enforcements(view, req.namespace, login.mount, factors.profile)
            enrollable = await self._two_factor.enrollable_at_login(req, login.mount, factors.profile)
            insists_on_passkey = any(rule.mfa_method_ids == (PASSKEY_METHOD_ID,) for rule in rules)
            for rule in rules:
                if may_enroll and not enrollable.keys().isdisjoint(rule.mfa_method_ids):
                    continue
                action, method_id = _step_for(rule, factors, insists_on_passkey=insists_on_passkey)
                needs += [Need(action, login, rule.name, method_id)] if action else []
        return needs


def _step_for(rule: Enforcement, factors: _Factors, *, insists_on_passkey: bool) -> tuple[str, str]:
    """Return the step that lets a user satisfy an enforcement, or "" if they can, and the TOTP method of that step."""
    status = factors.status
    authenticators = [status.authenticators[id_] for id_ in rule.mfa_method_ids if id_ in status.authenticators]
    keys = [each.secret for each in authenticators if each.secret is not None]
    if (rule.accepts_passkeys and factors.has_passkey) or any(not key.passkey_only for key in keys):
        return "", ""
    if not status.external_ids.isdisjoint(rule.mfa_method_ids):
        return "replace_device", ""
    if any(key.recovery_hashes for key in keys):
        return "recovery_code", ""
    # The passkey that the login needs anyway, or that the user can create now, also satisfies this enforcement.
    if rule.accepts_passkeys and (insists_on_passkey or factors.passkey_step == "create_passkey"):
        return factors.passkey_step, ""
    return ("issue_key", authenticators[0].method_id) if authenticators else ("exempt", "")


def report(entity: Entity, remaining_logins: list[str], needs: Collection[Need]) -> tuple[dict[str, Any], list[str]]:
    """Return the fields that a recovery adds to its response, and a warning for each step."""
    steps = dict[tuple[str, str], dict[str, str]]()
    for need in needs:
        fields = {"enforcement": need.enforcement, "method_id": need.method_id, "mount": need.login.point}
        message = _STEPS[need.action].format(entity_id=entity.id, **fields)
        steps.setdefault((message, need.login.point), {"action": need.action, "message": message, **fields})
    data = {"remaining_logins": remaining_logins, "still_needed": list(steps.values())}
    warnings = list(dict.fromkeys(message for message, _ in steps))
    return {name: value for name, value in data.items() if value}, warnings
