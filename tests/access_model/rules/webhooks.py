"""Rule 4, for webhooks: a webhook delivers the events that its owner may see now, and no others."""

from __future__ import annotations

from caveau.tests.access_model import policies


def check_deliveries(step):
    """Cause an event for each watched path, and compare what each webhook delivers with its owner's access."""
    world = step.world
    if not world.webhooks:
        return
    for path in policies.WATCHED:
        world.client.root("update", path, max_versions=1)
    deliveries = world.client.deliveries()
    for name, webhook in world.webhooks.items():
        delivered, visible = {path for each, path in deliveries if each == name}, _visible(world, webhook)
        detail = f"{webhook.name} delivers {sorted(delivered)}, and its owner may see {sorted(visible)}"
        excess = delivered - visible
        if excess - webhook.excess:
            step.violate(4, f"a webhook delivers too much after {step.operation}", detail)
        elif visible - delivered and not webhook.may_end:
            step.violate("Allowed requests", f"a webhook delivers too little after {step.operation}", detail)
            webhook.may_end = True
        webhook.excess = excess  # Report it only once.


def current_account(world, login):
    """Read the account of a login. The result is false if it was deleted since, or belongs to another user."""
    account, client, directory = login.account, world.client, world.directory
    return (
        account.mount.enabled
        and account.deletions == login.deletions
        and directory.entity_of(account) == directory.successor_of(login.entity)
        and client.send(client.root_token, "read", account.path)
    )


def _visible(world, webhook):
    client, directory = world.client, world.directory
    entity = directory.entities.get(webhook.entity)
    if webhook.ended_by or entity is None or entity["disabled"]:
        return set()
    token_policies = [webhook.token_policies]
    if webhook.login:  # An event must also be allowed for a new login.
        if not (user := current_account(world, webhook.login)):
            return set()
        token_policies.append(user.data["token_policies"])
    identity_policies = [*(entity["policies"] or ())]
    for group in entity["group_ids"] or ():
        identity_policies += client.root("read", f"identity/group/id/{group}").data["policies"] or ()
    visible = set(policies.WATCHED)
    for names in token_policies:
        rules = world.rules_of([*names, *identity_policies])
        if "read" not in policies.verdict(rules, f"sys/events/subscribe/{policies.EVENT_TYPE}").allowed:
            return set()
        visible = {path for path in visible if "subscribe" in policies.verdict(rules, path).allowed}
    return visible
