"""Rule 4, for webhooks: a webhook delivers the events that its owner may see now, and no others."""

from caveau.tests.access_model import events, policies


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
            world.ledger.finish(webhook)  # Report it only once.
        webhook.excess = excess  # Report it only once.


def _visible(world, webhook):
    client, entity = world.client, world.directory.entities.get(webhook.entity)
    if webhook.ended_by or events.suspension_of(world, webhook):
        return set()
    token_policies = [webhook.token_policies]
    if webhook.follows_account:  # An event must also be allowed for a new login.
        token_policies.append(client.root("read", webhook.origin.account.path).data["token_policies"])
    identity_policies = [*(entity["policies"] or ())]
    for group in entity["group_ids"] or ():
        identity_policies += client.root("read", f"identity/group/id/{group}").data["policies"] or ()
    visible = set(policies.WATCHED)
    for names in token_policies:
        rules = world.rules_for(webhook.entity, [*names, *identity_policies])
        if "read" not in policies.verdict(rules, f"sys/events/subscribe/{policies.EVENT_TYPE}").allowed:
            return set()
        visible = {path for path in visible if "subscribe" in policies.verdict(rules, path).allowed}
    return visible
