"""The last step of a run: every user is offboarded, or is recovered and logs in by following the responses.

The ledger does not record what happens here, so no other check can follow.
"""

from itertools import permutations, product

from caveau.tests.access_model import logins
from caveau.tests.access_model.credentials import App, key_in
from caveau.tests.access_model.rules import recoveries
from caveau.tests.server.identity.passkeys.authenticator import Authenticator

_NEW_PASSWORD = "a new password"
_MAX_ROUNDS = 4
_RESETS = {
    "reset": {},
    "reset without passkeys": {"remove_passkeys": True},
    "temporary password": {"password": _NEW_PASSWORD},
    "temporary password without passkeys": {"password": _NEW_PASSWORD, "remove_passkeys": True},
}


class Person:
    """A user with one account and the factors that they hold, and the administrator who helps them."""

    def __init__(self, world, account):
        self.world, self.client, self.account = world, world.client, account
        self.entity, self.password = world.people.entity_of(account), account.password
        self.apps, self.passkeys, self.codes = (
            [each.secret for each in world.ledger.live(kind, self.entity).values()]
            for kind in ("app", "passkey", "recovery codes")
        )
        self.invitation, self.steps = None, []

    def lose_phone(self, token):
        if reply := self.client.post(token, f"identity/entity/id/{self.entity}/lost-phone"):
            self.apps = [App(key_in(key), "") for key in reply.data["new_keys"]]
            self.passkeys, self.codes, self.invitation = [], [], None
            self.steps = reply.data.get("still_needed", [])
            if reply.data.get("passkey_only"):
                self.reset(self.client.root_token)
        return reply

    def reset(self, token, **body):
        mount = self.account.mount.path.removeprefix("auth/")
        if reply := self.client.post(token, f"identity/entity/id/{self.entity}/reset-password", mount=mount, **body):
            self.password, self.invitation = body.get("password"), reply.data["invitation"]
            self.passkeys = [] if body.get("remove_passkeys") else self.passkeys
            self.steps = reply.data.get("still_needed", [])
        return reply

    def follow(self):
        """Take the steps that the latest response lists for this account, and accept its invitation."""
        root = self.client.root_token
        for _ in range(_MAX_ROUNDS):
            steps = [step for step in self.steps if step["mount"] == self.account.mount.path]
            actions = {step["action"] for step in self.steps if step in steps or step["action"] == "create_passkey"}
            if "enable" in actions:
                self.client.root("update", f"identity/entity/id/{self.entity}", disabled=False)
            elif "recovery_code" in actions and not any(self.codes):
                self.lose_phone(root)
            elif actions.isdisjoint({"invite", "set_password"}):
                break
            self.reset(root)
        if self.invitation:
            self._accept(with_passkey="create_passkey" in actions)
        for step in steps:
            if step["action"] == "exempt":
                self.client.root("delete", f"identity/mfa/login-enforcement/{step['enforcement']}")
            elif step["action"] == "issue_key":
                body = {"method_id": step["method_id"], "entity_id": self.entity}
                self.client.root("update", "identity/mfa/method/totp/admin-destroy", **body)
                key = self.client.root("update", "identity/mfa/method/totp/admin-generate", **body).data
                self.apps.append(App(key_in(key), ""))

    def _accept(self, *, with_passkey):
        body, device = {"token": self.invitation["token"], "password": _NEW_PASSWORD}, Authenticator()
        if with_passkey and (
            options := self.client.post("", "identity/invitation/passkey-options", token=body["token"])
        ):
            body["credential"] = device.create(options.data)
            self.passkeys.append(device)
        if self.client.post("", "identity/invitation/accept", **body):
            self.password = _NEW_PASSWORD

    def logs_in(self):
        """Try the password with each way to assign the person's apps to the methods, and each set of recovery codes.

        After a merge, the person has the codes of both entities, but only one set may still work.
        """
        if not self.password:
            return any(logins.sign_in(self.client, device).auth.get("client_token") for device in self.passkeys)
        for codes, apps in product([*filter(None, self.codes)] or [[]], permutations(self.apps[-3:])):
            self.client.wait(31)  # for unused codes
            auth = self.client.post("", self.account.login_path, password=self.password).auth
            if requirement := auth.get("mfa_requirement"):
                body = {
                    "mfa_request_id": requirement["mfa_request_id"],
                    "mfa_payload": self._prove(requirement, [*apps], codes),
                }
                auth = self.client.post("", "sys/mfa/validate", **body).auth
            if auth.get("client_token"):
                return True
        return False

    def _prove(self, requirement, apps, codes):
        payload, passkey = {}, requirement.get("passkey") or {"constraints": (), "options": {}}
        offered = {each["id"] for each in passkey["options"].get("allowCredentials", ())}
        devices = [each for each in self.passkeys if each.id in offered]
        needs_code = {step["enforcement"] for step in self.steps if step["action"] == "recovery_code"}
        for name, constraint in requirement["mfa_constraints"].items():
            method = constraint["any"][0]
            if devices and name in passkey["constraints"]:
                payload["passkey"] = [devices[0].sign(passkey["options"])]
            elif method["id"] in payload or method["type"] == "passkey":
                continue
            elif method.get("self_enrollment_enabled"):
                body = {"mfa_request_id": requirement["mfa_request_id"], "mfa_method_id": method["id"]}
                key = self.client.post("", "identity/mfa/login-enrollment", **body).data
                self.apps.append(App(key_in(key), ""))
                payload[method["id"]] = [self.apps[-1].code(self.client)]
            elif apps and not (method.get("recovery_codes_only") or name in needs_code):
                payload[method["id"]] = [App(apps.pop(0).key, "").code(self.client)]
            elif codes:
                payload[method["id"]] = [codes.pop()]
        return payload


def _people(world):
    accounts = {world.people.entity_of(each): each for each in world.accounts.values() if each.mount.enabled}
    return [Person(world, account) for entity, account in accounts.items() if entity and account.exists]


def _check_login(step, person, recovery):
    person.follow()
    if not person.logs_in():
        step.violate("Recovery", f"a user cannot log in after {recovery}", f"{person.account.path}: {person.steps}")


def recover_everyone(step):
    for person in _people(step.world):
        name = person.account.actor
        token = step.world.actors[step.choose(f"helper of {name}", ["admin", "desk"])].secret
        recovery = step.choose(f"recovery of {name}", ["lost phone", *_RESETS])
        if recovery == "lost phone":
            is_recovered = person.password and person.lose_phone(token)
        else:  # A reset does not replace the factors that the user has lost before.
            is_recovered = person.logs_in() and person.reset(token, **_RESETS[recovery])
        if is_recovered:
            _check_login(step, person, recovery)


def offboard_everyone(step):
    world = step.world
    passwords = {entity: recoveries.passwords_of(world, entity) for entity in dict.fromkeys(world.users().values())}
    for entity, old in passwords.items():
        if reply := world.client.post(world.client.root_token, f"identity/entity/id/{entity}/offboard"):
            recoveries.check_old_passwords(step, old, reply)


def lock_down(step):
    """Run a lockdown, and then its tasks for all users, in the order in which it lists them."""
    world, people = step.world, _people(step.world)
    tasks = world.client.lock_down()
    for token in world.ledger.live("token").values():
        if token.use():
            step.violate(4, "a token survives a lockdown", token.name)
    named = {path for task in tasks if "reset-password" in task["task"] for path in task["paths"]}
    for account in world.accounts.values():
        is_named = world.client.namespace + account.mount.path in named
        if account.password and account.mount.enabled and not is_named and logins.start(world, account):
            step.violate(4, "an old password survives a lockdown in silence", account.path)
    for person in people:
        for task in tasks:
            if "user lost-phone" in task["task"]:
                person.lose_phone(world.client.root_token)
            elif "user reset-password" in task["task"]:
                person.reset(world.client.root_token)
        _check_login(step, person, "a lockdown")


ENDINGS = {ending.__name__: ending for ending in (recover_everyone, offboard_everyone, lock_down)}
