"""Operations on a namespace below that of the users, which has a token of its own."""

from caveau.tests.access_model import manual
from caveau.tests.access_model.client import DAY
from caveau.tests.access_model.credentials import Credential, Origin
from caveau.tests.access_model.step import Impossible

_NAME = "guests"
_KIND = "token of a namespace"


class _Guests:
    def __init__(self, world):
        self.path, self.unlock_key = f"{world.client.namespace}{_NAME}/", ""


def add_namespace(step):
    """Create the namespace unless it exists, and a token in it."""
    world, client, guests = step.world, step.world.client, step.world.use(_Guests)
    if guests.unlock_key:
        raise Impossible
    client.post(client.root_token, f"sys/namespaces/{_NAME}")
    with client.inside(guests.path):
        auth = client.post(client.root_token, "auth/token/create", policies=["default"], ttl=DAY).auth

    def use():
        with client.inside(guests.path):
            return client.send(auth["client_token"], "read", "auth/token/lookup-self")

    if auth:
        token = Credential(manual.TOKEN, _KIND, _NAME, Origin(), use, client.now + DAY, is_reusable=True)
        token.suspension = lambda: "a lock" if guests.unlock_key else ""
        world.ledger.add(token)


def lock_namespace(step):
    """Lock the namespace, or unlock it."""
    client, guests = step.world.client, step.world.use(_Guests)
    if guests.unlock_key:
        client.root("update", f"sys/namespaces/api-lock/unlock/{_NAME}", unlock_key=guests.unlock_key)
        guests.unlock_key = ""
    elif step.world.ledger.live(_KIND):
        guests.unlock_key = client.root("update", f"sys/namespaces/api-lock/lock/{_NAME}").data["unlock_key"]


def delete_namespace(step):
    client, ledger = step.world.client, step.world.ledger
    if not step.world.use(_Guests).unlock_key and client.send(client.root_token, "delete", f"sys/namespaces/{_NAME}"):
        for token in ledger.live(_KIND).values():
            ledger.finish(token)
