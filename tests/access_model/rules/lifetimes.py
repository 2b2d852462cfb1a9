"""Rule 4: a credential does not outlive what it was derived from."""

from __future__ import annotations

_MAX_ENDED_PER_KIND = 6


def check_credentials(step):
    """Present the credentials that must not work. The latest are tried after every step, in case one is revived."""
    world, tried = step.world, {}
    for credential in reversed(world.ledger.all):
        cause = credential.ended_by or ("its expiry" if world.client.now > credential.deadline() + 1 else "")
        if not cause or credential.use is None:
            continue
        tried[credential.kind] = tried.get(credential.kind, 0) + 1
        if tried[credential.kind] > _MAX_ENDED_PER_KIND and credential.rejected:
            continue
        if credential.use():
            verb = "is revived by " + step.operation if credential.rejected else "survives " + cause
            step.violate(4, f"{credential.label} {verb}", f"{credential.name}, which ended with {cause}")
            credential.use, credential.ended_by = lambda: False, cause  # Report it only once.
        credential.rejected = True
    for account in world.accounts.values():
        if account.is_offboarded and account.mount.enabled:
            if world.client.send(world.client.root_token, "read", account.path):
                step.violate(4, "an account survives offboard", account.path)
            account.is_offboarded = False
    for token in world.actors.values():
        if token.works and world.directory.entities.get(token.entity, {}).get("disabled"):
            step.violate(4, "a token of a disabled user works", token.name)
