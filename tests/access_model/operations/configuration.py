"""Operations of an administrator who keeps the configuration in files."""

from caveau.tests.access_model import policies
from caveau.tests.access_model.exceptions import MayEnd
from caveau.tests.access_model.policies import Rule

_WRITTEN_BACK = ("identity/mfa/login-enforcement", "identity/group/name", "identity/entity/name")


def export_and_apply(step):
    """Export the configuration, remove the webhooks and grants as if on a new server, and apply the export."""
    world, client = step.world, step.world.client
    step.caller = world.actors["admin"]
    files = client.export(step.caller.secret)
    for name in client.listing("sys/events/webhooks"):
        client.root("delete", f"sys/events/webhooks/{name}")
        world.webhooks[name].may_end = MayEnd.REMOVED_BY_PERMISSION
    for holder in step.holders().values():
        client.root("delete", f"sys/grants/{holder}")
    if problems := client.apply(step.caller.secret, files):
        step.violate("Allowed requests", "an export cannot be applied", problems)
    step.relocated = {}


def apply_grant(step):
    """Apply a grant together with a deny rule that restricts it. The policy may have a mistake."""
    world = step.world
    step.caller = world.actors["admin"]
    holder, (mount, path) = step.holder(), step.location()
    record = world.client.root("read", f"identity/{holder}").data
    name, by_name = f"rule-{len(world.rules)}", f"{holder.partition('/')[0]}/name/{record['name']}"
    rules = (Rule(mount.api_path(path + "*" * (not path or path.endswith("/"))), ("deny",)),)
    is_valid = step.choose("valid", [True, False])
    held = world.client.root("read", f"sys/grants/{holder}").data["grants"]
    objects = {
        f"sys/policies/acl/{name}": {"policy": policies.text_of(rules) + "}" * (not is_valid)},
        f"identity/{by_name}": {"policies": [*(record["policies"] or ()), name]},
        f"sys/grants/{by_name}": {"grants": held | {mount.path: "editor"}},
    }
    world.rules[name] = rules if is_valid else ()
    if world.client.apply(step.caller.secret, {"files": objects}):
        step.relocated = {}


def change_address(step):
    """Set or delete the public address. It decides where invitation links lead, so that needs sudo."""
    path, client = "sys/config/address", step.world.client

    def published():
        return client.send("", "read", "sys/internal/ui/address").data

    if not (before := published()):  # an earlier release
        return
    caller, address = step.actor(), step.choose("address", ["https://moved.example", "https://10.0.0.1:8200", ""])
    reply = step.post(path, address=address) if address else step.send("delete", path)
    if reply and "sudo" not in policies.verdict(step.world.rules_for(caller.entity, caller.policies), path).allowed:
        step.violate("Public address", "it is changed without sudo", caller.name)
    if published()["address"] != (address if reply else before["address"]):
        step.violate("Public address", "the published address does not match the response", caller.name)
    step.relocated = {}


def write_back(step):
    """Write what was read from each object, as Terraform does when it updates one."""
    step.caller, client = step.world.actors["admin"], step.world.client
    for folder in _WRITTEN_BACK:
        for name in client.listing(folder):
            data = client.root("read", f"{folder}/{name}").data
            if data.get("type") == "external":  # Vault rejects its members too, so Terraform omits them.
                del data["member_entity_ids"]
            if not _refers_to_deleted(step.world, data) and not (reply := step.post(f"{folder}/{name}", **data)):
                step.violate("Allowed requests", f"what was read from {folder} is rejected", " ".join(reply.messages))
    step.relocated = {}


def _refers_to_deleted(world, enforcement):
    """Return whether an enforcement has the ID of something that was deleted, which Vault rejects too."""
    directory = world.directory
    existing = {*directory.entities, *directory.groups.values()}
    existing |= {mount.accessor for mount in world.auth_mounts if mount.enabled}
    fields = ("identity_entity_ids", "identity_group_ids", "auth_method_accessors")
    return any(
        world.people.successor_of(id_) not in existing for field in fields for id_ in enforcement.get(field) or ()
    )
