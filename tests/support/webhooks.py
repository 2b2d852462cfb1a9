"""Webhooks whose events stay pending, so that a test can count them."""

from caveau.tests.support.waiting import until

HOOK, CONTROL = "sys/events/webhooks/ann", "sys/events/webhooks/control"
WATCH = """
path "sys/events/*" { capabilities = ["create", "read", "update"] }
path "secret/data/ann/*" { capabilities = ["list", "subscribe"] subscribe_event_types = ["*"] }
"""


def watch(api, webhook_settings, tokens):
    """Create a webhook with each token, and return their paths."""
    api.write("sys/policies/acl/watch", {"policy": WATCH})
    api.write(CONTROL, webhook_settings)
    hooks = [f"{HOOK}{number}" for number in range(len(tokens))]
    for hook, token in zip(hooks, tokens, strict=True):
        api.write(hook, webhook_settings, token)
    return hooks


def receives(api, name="ann/wifi", hook=HOOK):
    """Write a secret, and return whether its event is queued for the user's webhook."""
    api.write(f"secret/data/{name}", {"data": {}})
    until(lambda: api.read(CONTROL)["pending"])  # an event is queued for all webhooks in one step
    return api.call("GET", hook).body.get("data", {}).get("pending", 0) > 0
