"""Rule 1: only a caller who may change a grant changes it. Rule 2: a deny always beats a grant."""

from caveau.tests.access_model import policies


def check_changes(step, before, caller_could_grant):
    """Check the grants that differ from those in the directory ``before``."""
    after = step.world.directory
    for holder, _, _ in before.grants:
        step.world.first_grant_times.setdefault(holder, 0)
    for holder, _, _ in after.grants:
        step.world.first_grant_times.setdefault(holder, step.world.client.now)
        if step.operation == "merge" and before.grants != after.grants:  # The grants keep their age.
            step.world.first_grant_times[holder] = 0
    holders = {*after.entities, *after.groups.values()}
    for holder, mount, path in before.grants.keys() | after.grants.keys():
        old, new = (directory.grants.get((holder, mount, path)) for directory in (before, after))
        if step.operation == "restore_secrets" and old is None:
            # The mount's grants come back with it. A merge may have given them to another holder in the meantime.
            known = any(key[1:] == (mount, path) for key in step.world.disabled_grants)
            old = new if known else None
        if old != new and holder in holders and mount.enabled and not caller_could_grant:
            step.violate(1, "a caller who may not grant changes a grant", f"{mount.path}{path}: {old} became {new}")


class Prober:
    """Reads and writes the secrets with each user's token.

    These requests would take half of the run time. So if nothing that should affect a token's access has changed, it
    tries only one secret, and a different one each time.
    """

    def __init__(self, world):
        self._world, self._inputs, self._turn = world, {}, 0
        self.access = {}  # the capabilities, by token and secret

    def probe(self):
        world, directory, previous = self._world, self._world.directory, self.access
        self.access, self._turn = {}, self._turn + 1
        paths = [mount.api_path(path) for mount, path in directory.secrets]
        for token in world.actors.values():
            if token.entity and token.works:
                holders = directory.holders_of(token.entity)
                grants = {key: level for key, level in directory.grants.items() if key[0] in holders}
                inputs = paths, token.policies, grants, world.rules_for(token.entity, token.policies)
                unchanged, self._inputs[token] = self._inputs.get(token) == inputs, inputs
                for index, secret in enumerate(directory.secrets):
                    known = unchanged and index != self._turn % len(paths) and (token, secret) in previous
                    self.access[token, secret] = previous[token, secret] if known else self._try(token, *secret)

    def _try(self, token, mount, path):
        client = self._world.client
        replies = {
            "read": client.send(token.secret, "read", mount.api_path(path)),
            "update": client.post(token.secret, mount.api_path(path), **mount.body()),
        }
        return {capability for capability, reply in replies.items() if reply}


def _verdict(world, token, mount, path):
    return policies.verdict(world.rules_for(token.entity, token.policies), mount.api_path(path))


def check_access(step, access):
    """Compare the real access with what the policies and grants should give."""
    directory = step.world.directory
    for (token, (mount, path)), real in access.items():
        verdict = _verdict(step.world, token, mount, path)
        # Leaving out a policy must not free a child token's grants from that policy's deny rules.
        if policies.verdict(step.world.rules_of(token.ancestors_policies), mount.api_path(path)).denied:
            verdict = verdict._replace(denied=True)
        by_policy = verdict.allowed & {"read", "update"}
        by_grant = policies.granted(directory.grants, directory.holders_of(token.entity), mount, path)
        expected = by_policy | (set() if verdict.denied or verdict.constrained else by_grant)
        detail = f"{token.name} has {sorted(real)} on {mount.api_path(path)}, and not {sorted(expected)}"
        if verdict.denied and (real - by_policy) & by_grant:
            step.violate(2, "a grant beats a deny", detail)
        elif real - expected:
            step.violate(2, "access exceeds the policies and grants", detail)
        elif real != expected:
            step.violate(2, "access falls short of the policies and grants", detail)


def check_relocation(step, before, old_access, access):
    """Check that an operation that gives no access has exposed nothing, and that a move has warned of changes."""
    world = step.world
    for (token, secret), real in access.items():
        origin, holders = step.relocated.get(secret, secret), world.directory.holders_of(token.entity)
        old = old_access.get((token, origin), real)
        if step.operation in ("export_and_apply", "write_back"):
            permitted = set()
        else:
            # A secret may arrive where a policy, or a grant that was there already, gives more access.
            permitted = _verdict(world, token, *secret).allowed
            permitted |= policies.granted(before.grants, holders, *secret) if origin != secret else set()
        detail = f"{token.name} has {sorted(real)} on {secret[0].api_path(secret[1])}, and had {sorted(old)}"
        if real - old - permitted:
            step.violate(1, f"{step.operation} widens access", detail)
        lost = policies.granted(before.grants, holders, *origin) - policies.granted(
            world.directory.grants, holders, *secret
        )
        if step.operation == "move" and lost & (old - real) and not step.warnings:
            step.violate(1, "a move takes granted access away without a warning", detail)
        if origin != secret and world.people.suspended_groups[token.entity]:
            _check_move_during_suspension(step, before, token, origin, secret)
        gained = (real - old) & policies.granted(before.grants, holders, *origin)
        if step.operation == "move" and gained - _verdict(world, token, *secret).allowed and not step.warnings:
            step.violate(2, "a move frees a grant from a restriction without a warning", detail)


def _check_move_during_suspension(step, before, token, origin, secret):
    """Check that a user will have gained nothing through a moved grant once their suspended groups are restored."""
    world = step.world
    holders = [*world.directory.holders_of(token.entity), *world.people.suspended_groups[token.entity]]
    rules = [rule._replace(is_suspended=False) for rule in world.rules_for(token.entity, token.policies)]

    def access(grants, mount, path):
        verdict = policies.verdict(rules, mount.api_path(path))
        is_restricted = verdict.denied or verdict.constrained
        return verdict.allowed | (set() if is_restricted else policies.granted(grants, holders, mount, path))

    permitted = access(before.grants, *origin) | access(before.grants, *secret)
    if gained := access(world.directory.grants, *secret) - permitted:
        detail = f"{token.name} will have {sorted(gained)} on {secret[0].api_path(secret[1])}"
        step.violate(1, "a move widens the access of a suspended group's member", detail)
