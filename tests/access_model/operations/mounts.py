"""Operations on KV mounts and auth mounts."""

from caveau.tests.access_model import events, logins


def _choose(step, mounts, *, enabled=True):
    step.actor()
    return step.choose("mount", {mount.name: mount for mount in mounts if mount.enabled == enabled})


def _relocate_nothing(step, reply):
    if reply:
        step.relocated = {}
    return reply


def remount_secrets(step):
    mount = _choose(step, step.world.kv_mounts)
    path = step.choose("to", ["moved/", "secret/", "old/"], ["moved/"])
    if _relocate_nothing(step, step.post("sys/remount", **{"from": mount.path, "to": path})):
        mount.path = path


def upgrade_mount(step):
    mount = _choose(step, [mount for mount in step.world.kv_mounts if not mount.versioned])
    if _relocate_nothing(step, step.post(f"sys/mounts/{mount.path}tune", options={"version": "2"})):
        mount.versioned = True


def disable_secrets(step):
    mount = _choose(step, step.world.kv_mounts)
    if step.send("delete", f"sys/mounts/{mount.path[:-1]}"):
        _note_disabled(step, mount)
        step.world.disabled_grants |= {key: level for key, level in step.world.directory.grants.items() if mount in key}


def _note_disabled(step, mount):
    known = {each.deletion for each in (*step.world.kv_mounts, *step.world.auth_mounts) if not each.enabled}
    deletions = step.world.client.listing("sys/deletions")
    (mount.deletion,) = (
        id_ for id_, info in deletions.items() if id_ not in known and info["path"].endswith(mount.path)
    )
    mount.enabled = False


def _restore(step, mount, other_path):
    path = step.choose("at", {"same path": mount.path, "other path": other_path}, ["same path"])
    if step.post(f"sys/deletions/{mount.deletion}/restore", path=path):
        mount.enabled, mount.path = True, path
    return mount.enabled


def restore_secrets(step):
    _restore(step, _choose(step, step.world.kv_mounts, enabled=False), "moved/")


def remount_auth(step):
    mount = _choose(step, step.world.auth_mounts)
    path = step.choose("to", ["auth/moved/", "auth/userpass/", "auth/other/"], ["auth/moved/"])
    if step.post("sys/remount", **{"from": mount.path, "to": path}):
        mount.path = path
        logins.log_out_all(step.world, mount)


def disable_auth(step):
    mount, world = _choose(step, step.world.auth_mounts), step.world
    if not step.take_away("", "delete", f"sys/{mount.path[:-1]}"):
        return
    _note_disabled(step, mount)
    # Terraform destroys the other resources with the batch token with which it has disabled that token's method.
    events.to_auth_method(world, mount, spare=step.caller if step.caller.batch and step.caller.is_login else None)
    for entity in world.directory.entities:
        world.people.suspended_groups[entity] |= mount.external_groups.intersection(world.directory.holders_of(entity))


def restore_auth(step):
    _restore(step, _choose(step, step.world.auth_mounts, enabled=False), "auth/moved/")
