"""Tries the settings of a directory when they are saved."""

import asyncio
from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING, NamedTuple

from ....common.errors import Unavailable
from ...messages import Trial
from .settings import DirectorySettings
from .threads import DirectoryThreads

if TYPE_CHECKING:
    from .connection import DirectoryConnection

CONNECTION_FIELDS = frozenset({"url", "bindpass", "starttls", "insecure_tls", "certificate", "client_tls_cert"})
_NO_SUCH_OBJECT = 32


class Search(NamedTuple):
    """The base DN in the setting ``field``, and optionally a ``filter`` that some entry below it must match."""

    field: str
    base: str
    filter: str = ""


def directory_trial(settings: DirectorySettings, bind_name: str, password: str, searches: Sequence[Search]) -> Trial:
    """Return a trial that connects, binds once if there is a name and a ``password``, and runs ``searches``.

    Pass the password only if this request has changed the account or the searches, because a script that saves the same
    wrong password repeatedly must not lock the account. Never pass a stored one with a new address, which may be
    mistyped.
    """

    async def attempt() -> None:
        await asyncio.to_thread(import_module, "ldap3")  # slow to import
        from .connection import DirectoryConnection, DirectoryError

        def use(connection: DirectoryConnection) -> None:
            with connection.connected():
                if is_bound := bool(bind_name and password):
                    connection.bind_with_any(bind_name, [password])
                if problems := [text for each in searches if (text := _try(connection, each, is_bound=is_bound))]:
                    raise DirectoryError("; ".join(problems))

        threads = DirectoryThreads()
        try:
            await threads.run(DirectoryConnection(settings), use)
        except DirectoryError as error:
            raise Unavailable(str(error)) from None
        finally:
            threads.close()

    return Trial("the test of the directory", attempt, settings.urls)


def _try(connection: DirectoryConnection, search: Search, *, is_bound: bool) -> str:
    """Search for one entry, and return what is wrong, or ""."""
    client, where = connection.connection, f"{search.field} {search.base[:256]!r}"
    client.search(search.base, search.filter or "(objectClass=*)", "SUBTREE" if search.filter else "BASE", size_limit=1)
    code = client.result["result"]
    # A directory may hide everything from anonymous clients, but then it does not name a parent entry that it has.
    if code == _NO_SUCH_OBJECT and (is_bound or client.result["dn"]):
        return f"{where} does not exist, or may not be read"
    if not is_bound or any(entry["type"] == "searchResEntry" for entry in client.response or ()):
        return ""
    if code:
        return f"the search of {where} failed: {connection.result}"
    return f"no entry in {where} matches {search.filter}" if search.filter else ""
