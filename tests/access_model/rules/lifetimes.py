"""Rule 4: a credential does not outlive what it was derived from. It also does not end for any other reason."""

from caveau.tests.access_model import events, manual
from caveau.tests.access_model.exceptions import MayEnd

_MAX_ENDED_PER_KIND = 6
_TOLERANCE_SECONDS = 1
_APPLICATIONS = manual.CODE, manual.APPLICATION_LOGIN, manual.ACCESS_TOKEN


def check_credentials(step):
    world, tried = step.world, {}
    world.client.wait(0)  # Leases are revoked in the background.
    for credential in world.ledger.all:
        if not _cause_of_end(world, credential):
            _check_unrevoked(step, credential)
    # The latest of those that have ended are tried after every step, in case one is revived.
    for credential in reversed(world.ledger.all):
        if credential.use and (cause := _cause_of_end(world, credential)):
            tried[credential.kind] = tried.get(credential.kind, 0) + 1
            if tried[credential.kind] <= _MAX_ENDED_PER_KIND or not credential.rejected:
                _check_ended(step, credential, cause)
    for account in world.accounts.values():
        if account.is_offboarded and account.mount.enabled:
            if world.client.send(world.client.root_token, "read", account.path):
                step.violate(4, "an account survives offboard", account.path)
            account.is_offboarded = False


def check_aliases(step):
    """An operation changes only the aliases that it names."""
    people = step.world.people
    expected = {(alias.id, alias.name, alias.entity) for alias in people.aliases if alias.exists}
    entities = step.world.directory.entities
    real = {(each["id"], each["name"].lower(), id_) for id_ in entities for each in entities[id_]["aliases"] or ()}
    if real != expected and not step.world.has_unexpected_aliases:
        step.world.has_unexpected_aliases = True  # Report it only once.
        step.violate("Identities", f"{step.operation} changes other aliases", f"{sorted(real ^ expected)}")


def must_work(world, credential):
    """Return whether a credential is neither revoked, expired nor suspended, and no exception applies to it."""
    is_in_time = world.client.latest_time < credential.deadline() - _TOLERANCE_SECONDS
    return is_in_time and not (credential.ended_by or credential.may_end or _suspension_of(world, credential))


def _cause_of_end(world, credential):
    is_expired = world.client.now > credential.deadline() + _TOLERANCE_SECONDS
    return credential.ended_by or ("its expiry" if is_expired else "")


def _suspension_of(world, credential):
    if credential.row in _APPLICATIONS and world.lacks_factor(credential.origin):
        world.ledger.excuse(credential, MayEnd.NEEDS_FACTOR)
        return "a new requirement of a second factor"
    parent = credential.parent if credential.is_bound and credential.row is manual.ACCESS_TOKEN else None
    return events.suspension_of(world, credential) or (_suspension_of(world, parent) if parent else "")


def _check_unrevoked(step, credential):
    world, suspension = step.world, _suspension_of(step.world, credential)
    if (attempt := credential.peek or (credential.use if credential.is_reusable else None)) is None:
        return
    if suspension:
        if attempt():
            step.violate(4, f"{credential.label} works in spite of {suspension}", credential.name)
    elif attempt():
        credential.may_end = None
    elif must_work(world, credential):
        step.violate("Valid credentials", f"{credential.label} stops working after {step.operation}", credential.name)
        world.ledger.finish(credential)  # Report it only once.
    elif credential.may_end:
        world.ledger.finish(credential)


def _check_ended(step, credential, cause):
    if credential.use():
        verb = "is revived by " + step.operation if credential.rejected else "survives " + cause
        step.violate(4, f"{credential.label} {verb}", f"{credential.name}, which ended with {cause}")
        credential.use, credential.ended_by = None, cause  # Report it only once.
    credential.rejected = True
