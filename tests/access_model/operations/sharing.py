"""Operations on secrets, grants and the policies that concern them."""

from math import inf

from caveau.tests.access_model import policies
from caveau.tests.access_model.policies import LEVELS, STAFF, Rule
from caveau.tests.access_model.step import Impossible

_MAX_SECRETS = 9
_POLICY_KINDS = {
    "deny": (("deny",), ""),
    "read": (policies.READ, ""),
    "write only": (("create", "update"), ""),
    "write": (policies.WRITE, ""),
    "limited": (("create", "update"), '  denied_parameters = {\n    "unused" = []\n  }\n'),
    "constrained": (policies.WRITE, policies.NEEDS_WRAPPING),
}


def grant(step):
    step.actor(["admin"])
    holder, (mount, path) = step.holder(), step.location()
    grants = {mount.path + path: step.choose("level", list(LEVELS))}
    step.rehearse(step.choose("method", ["patch", "update"], ["patch"]), f"sys/grants/{holder}", grants=grants)


def remove_grants(step):
    step.actor()
    holder = step.holder()
    step.take_away(_entity_in(holder), "delete", f"sys/grants/{holder}")


def _entity_in(holder):
    return holder.partition("entity/id/")[2]


def _attached(step, holder):
    return step.world.client.root("read", f"identity/{holder}").data["policies"] or ()


def _attach(step, holder, name, rules):
    """Write a policy and attach it, as an administrator."""
    step.caller = step.world.actors["admin"]
    step.world.rules[name] = rules
    step.post(f"sys/policies/acl/{name}", policy=policies.text_of(rules))
    step.post(f"identity/{holder}", policies=[*_attached(step, holder), name])


def attach_policy(step):
    holder, (mount, path) = step.holder(), step.location()
    capabilities, constraint = step.choose("kind", _POLICY_KINDS, ["deny", "write only"])
    pattern = path + "*" * (not path or path.endswith("/"))
    patterns = {
        "data": mount.api_path(pattern),
        "any endpoint": mount.api_path(pattern, "+"),
        "any mount": "+/" + mount.api_path(pattern).removeprefix(mount.path),
    }
    if patterns["any mount"] == "+/*" and "deny" not in capabilities:
        del patterns["any mount"]  # This would make the holder an administrator of identities and MFA as well.
    rule = Rule(step.choose("pattern", patterns), capabilities, constraint)
    _attach(step, holder, f"rule-{len(step.world.rules)}", (rule,))


def restrict_staff(step):
    """Write a rule for the external group's secret, which overrides a member's wider rule or restricts a grant."""
    world, mount = step.world, step.world.kv_mounts[0]
    holders = {name: path for name, path in step.holders().items() if name in (STAFF, "reader")}
    if len(holders) < 2:
        raise Impossible
    group = step.choose("template", {"none": "", "name": world.directory.groups[STAFF]})
    capabilities, constraint = step.choose("kind", _POLICY_KINDS, ["read"])
    rule = Rule(mount.api_path(f"{STAFF}/plan"), capabilities, constraint, group)
    _attach(step, step.choose("holder", holders), f"rule-{len(world.rules)}", (rule,))
    if step.choose("access by", ["policy", "grant"]) == "policy":
        _attach(step, holders["reader"], f"rule-{len(world.rules)}", (Rule(mount.api_path("*"), policies.WRITE),))
    else:
        step.send("patch", f"sys/grants/{step.choose('grantee', holders)}", grants={f"{mount.path}{STAFF}/": "editor"})


def toggle_policy(step):
    """Attach a policy that is not about secrets, or detach it."""
    step.actor(["admin"])
    holder, name = (
        step.holder(),
        step.choose("policy", ["watch-identity", "no-self-service", "directory", "all-sessions"]),
    )
    names = sorted({name} ^ set(_attached(step, holder)))
    step.take_away(_entity_in(holder), "update", f"identity/{holder}", policies=names)


def empty_policy(step):
    """Delete a policy for events, or write it without its rule, or with it again."""
    step.actor(["admin"])
    name = step.choose("policy", ["watch-account", "watch-identity"])
    rules, path = () if step.world.rules[name] else policies.FIXED[name], f"sys/policies/acl/{name}"
    if not rules and step.choose("delete", [False, True]):
        reply = step.take_away("", "delete", path)
    else:
        reply = step.take_away("", "update", path, policy=policies.text_of(rules) or "# empty")
    if reply:
        step.world.rules[name] = rules


def share_by_policy(step):
    """Share a secret or folder as the UI of release 0.1.0 did."""
    holder, (mount, path), level = step.holder(), step.location(), step.choose("level", list(LEVELS))
    _attach(step, holder, f"shared-{level}-{len(step.world.rules)}", policies.generated(mount, path, level))


def _transfer(step, route):
    step.actor(["admin", "editor", "short", "reader"])
    (source, old), (target, place) = step.location("from"), step.location("into")
    is_folder = not old or old.endswith("/")
    new = policies.folders_of(place)[-1] + step.choose("as", ["new", "tax"]) + "/" * is_folder
    send = step.rehearse if route == "sys/move" else step.send
    reply = send("update", route, **{"from": source.path + old, "to": target.path + new})
    secrets = [path for mount, path in step.world.directory.secrets if mount is source and policies.covers(old, path)]
    return reply, {(target, new + path.removeprefix(old)): (source, path) for path in secrets}


def move(step):
    reply, origins = _transfer(step, "sys/move")
    if reply:
        step.relocated, step.warnings = origins, reply.messages
        step.world.deletion_times.clear()  # Deleted secrets may have moved too.


def copy(step):
    if len(step.world.directory.secrets) < _MAX_SECRETS:
        _transfer(step, "sys/copy")


def write_secret(step):
    step.actor(["editor", "short"])
    mount, place = step.location()
    if len(step.world.directory.secrets) < _MAX_SECRETS:
        step.post(mount.api_path(policies.folders_of(place)[-1] + "new"), **mount.body())


def delete_secret(step):
    step.actor(["editor", "short"])
    mount, path = step.choose("secret", {each[0].name + each[1]: each for each in step.world.directory.secrets})
    if step.send("delete", mount.api_path(path, "metadata")) and mount.versioned:
        step.world.deleted_secrets.append((mount, path))
        step.world.deletion_times[mount, path] = step.world.client.now
        step.world.client.tick()


def _deleted_secret(step):
    step.actor(["admin", "editor", "reader"])
    return step.choose("secret", {mount.name + path: (mount, path) for mount, path in step.world.deleted_secrets})


def restore_secret(step):
    """Restore a secret from the recycle bin. The checks that follow compare its access with the policies and grants."""
    (mount, path), caller = _deleted_secret(step), step.caller
    verdict = policies.verdict(
        step.world.rules_for(caller.entity, caller.policies), route := mount.api_path(path, "restore")
    )
    if not step.post(route) or verdict.allowed:
        return
    if verdict.denied:
        step.violate(2, "a grant restores a secret in spite of a deny", route)
    world = step.world
    granted_at = [world.first_grant_times.get(holder, inf) for holder in world.directory.holders_of(caller.entity)]
    if world.deletion_times.get((mount, path), inf) < min(granted_at, default=0) < inf:
        step.violate(2, "a grant restores a secret that was deleted before it existed", route)


def purge_secret(step):
    mount, path = _deleted_secret(step)
    step.send("delete", mount.api_path(path, "deleted"))
