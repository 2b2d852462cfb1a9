"""After an offboarding or a recovery, every old password fails, unless the response has named its login."""

import json

_HIDDEN = ("a login that you may not see", '"remaining_logins": [""', '"kind": "login", "name": ""')
"""How a response refers to the logins of an entity that the caller may not read."""


def passwords_of(world, entity):
    """Return the known password of each account that a user has, or has had last."""
    accounts = (account for account in world.accounts.values() if world.people.owner_of(account) == entity)
    return {account: account.password for account in accounts if account.password}


def is_named(reply, account):
    text = json.dumps([reply.data, reply.messages], ensure_ascii=False, sort_keys=True).lower()
    return any(name in text for name in (f"{account.username} at {account.mount.path}", *_HIDDEN))


def check_old_passwords(step, passwords, reply):
    for account, password in passwords.items():
        must_fail = account.mount.enabled and not is_named(reply, account)
        if must_fail and step.world.client.post("", account.login_path, password=password):
            step.violate(4, f"an old password survives {step.operation} in silence", account.path)
