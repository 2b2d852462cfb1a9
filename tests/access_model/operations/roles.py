"""Operations on AppRoles, whose role IDs are the names of their aliases, and can change."""

from caveau.tests.access_model import applications, events, logins, manual
from caveau.tests.access_model.credentials import Credential, Origin

_ROLE_IDS = ("first", "second", "FIRST", "third")


def _path(role):
    return f"{role.mount.path}role/{role.actor}"


def _existing_role(step):
    step.actor(["admin"])
    return step.choose("role", {name: role for name, role in step.world.roles.items() if role.exists})


def _free_role_id(step):
    taken = {role.settings["role_id"] for role in step.world.roles.values() if role.exists}
    return step.choose("role ID", [each for each in _ROLE_IDS if each not in taken])


def _set_role_id(role, role_id):
    role.settings["role_id"], role.username = role_id, role_id.lower()
    role.former_usernames.add(role.username)


def log_in_with_role(step):
    """Create an AppRole if necessary, log in, and obtain a lease and a refresh token."""
    world, client = step.world, step.world.client
    role = step.choose("role", world.roles)
    if not role.exists:
        _set_role_id(role, _free_role_id(step))
        client.root("update", _path(role), **role.settings)
        role.exists = True
    secret_id = client.root("update", f"{_path(role)}/secret-id").data

    def log_in():
        body = {"role_id": role.settings["role_id"], "secret_id": secret_id["secret_id"]}
        return client.post("", f"{role.mount.path}login", **body)

    def look_up():
        path = f"{_path(role)}/secret-id/lookup"
        return client.post(client.root_token, path, secret_id=secret_id["secret_id"]).data

    credential = Credential(manual.INDEPENDENT, "secret ID", role.actor, Origin(account=role), log_in, peek=look_up)
    credential.secret = secret_id
    world.ledger.add(credential)
    if auth := log_in().auth:
        token = logins.record_token(world, role.actor, auth, account=role)
        logins.obtain_lease(world, token)
        if code := applications.authorize(step, token):
            applications.redeem(step, code)


def change_role_id(step):
    """The owner may rename the alias too, so that the role keeps its entity."""
    world, role = step.world, _existing_role(step)
    role_id, alias = _free_role_id(step), world.people.alias_of(role)
    renames_alias = step.choose("with its alias", [False, True])
    if not step.post(f"{_path(role)}/role-id", role_id=role_id):
        return
    _set_role_id(role, role_id)
    if alias and renames_alias and step.post(f"identity/entity-alias/id/{alias.id}", name=role_id):
        if alias.name != role.username:
            events.to_alias(world, alias)
        world.people.change_alias(alias, role_id, alias.entity)


def delete_role_alias(step):
    role = _existing_role(step)
    if (alias := step.world.people.alias_of(role)) and step.send("delete", f"identity/entity-alias/id/{alias.id}"):
        events.to_alias(step.world, alias)
        alias.exists = False


def destroy_secret_id(step):
    step.actor(["admin"])
    credential = step.choose("secret ID", step.world.ledger.live("secret ID"))
    route = step.choose("route", ["secret-id", "secret-id-accessor"])
    key = route.replace("-", "_")
    method, path = step.choose("method", ["update", "delete"]), f"{_path(credential.origin.account)}/{route}/destroy"
    if step.send(method, path, **{key: credential.secret[key]}):
        step.world.ledger.finish(credential)


def delete_role(step):
    world, role = step.world, _existing_role(step)
    if step.take_away("", "delete", _path(role)):
        events.to_account(world, "Delete account", role)
        role.exists = False
        for credential in world.ledger.live("secret ID").values():
            if credential.origin.account is role:
                world.ledger.finish(credential)
