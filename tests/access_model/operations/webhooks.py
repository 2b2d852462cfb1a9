"""Operations on webhooks."""

from dataclasses import replace

from caveau.tests.access_model import manual
from caveau.tests.access_model.credentials import Webhook
from caveau.tests.access_model.policies import EVENT_TYPE, WATCHED_MOUNT

_NAMES = ("chat", "pager", "log")


def write_webhook(step):
    """Create a webhook, or take one over."""
    world, caller = step.world, step.member()
    name = step.choose("name", _NAMES, [name for name in _NAMES if name not in world.webhooks])
    settings = {"event_types": [EVENT_TYPE], "filter": f'source_plugin_mount == "{WATCHED_MOUNT}"', "enabled": True}
    if step.post(f"sys/events/webhooks/{name}", url=world.client.receiver_url(name), take_over=True, **settings):
        webhook = Webhook(manual.WEBHOOK, "webhook", name, replace(caller.origin), token_policies=caller.token_policies)
        webhook.follows_account = bool(caller.login) and {*caller.token_policies} <= {*caller.login.token_policies}
        world.webhooks[name] = world.ledger.add(webhook)


def enable_webhook(step):
    """Enable a webhook without taking it over, which does not undo its revocation."""
    step.actor(["admin"])
    step.post(f"sys/events/webhooks/{step.choose('name', sorted(step.world.webhooks))}", enabled=True)


def delete_webhook(step):
    step.actor(["admin"])
    webhook = step.choose("name", dict(sorted(step.world.webhooks.items())))
    if step.take_away(webhook.entity, "delete", f"sys/events/webhooks/{step.choices['name']}"):
        step.world.ledger.finish(webhook)
