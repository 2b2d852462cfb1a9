"""Revokes the credentials of an entity that cannot be looked up by that entity.

Such a credential records the entity's current *generation*, and is rejected once the generation has changed. Tokens
have the same mechanism in ``access/tokens/generations.py``, where a revocation can also spare some of them.

    identity/generation/<kind>/<entity>            a random value; absent until the first revocation
    identity/generation/<kind>/<entity>/<login>    the same for only one of its logins
"""

import secrets

from ....framework.storage import ReadView, View


class CredentialGenerations:
    """The generations of one ``kind`` of credential, in the namespace with the storage ``prefix``."""

    def __init__(self, prefix: str, kind: str) -> None:
        self._folder = f"{prefix}identity/generation/{kind}/"

    async def current(self, view: ReadView, entity_id: str) -> str:
        return (await view.get(self._folder + entity_id) or b"").decode()

    def advance(self, view: View, entity_id: str) -> None:
        """Revoke the credentials that were issued until now. A counter could repeat a value after a lost write."""
        view.put(self._folder + entity_id, secrets.token_hex(8).encode())

    async def delete(self, view: View, entity_id: str) -> None:
        """Forget a deleted entity. Its credentials must be rejected because it no longer exists."""
        view.delete(self._folder + entity_id)
        for login in await view.list(f"{self._folder}{entity_id}/"):
            view.delete(f"{self._folder}{entity_id}/{login}")
