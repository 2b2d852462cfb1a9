"""Tries the connection settings of a directory when they are saved."""

from __future__ import annotations

import asyncio
from importlib import import_module

from ...errors import Unavailable
from ...messages import Trial
from .settings import DirectorySettings
from .threads import DirectoryThreads

CONNECTION_FIELDS = frozenset({"url", "bindpass", "starttls", "insecure_tls", "certificate", "client_tls_cert"})


def directory_trial(settings: DirectorySettings, bind_name: str, password: str) -> Trial:
    """Return a trial that connects, and binds once if there is a name and a ``password``.

    Pass only a password from the request, and only if the account or its password has changed. A stored one may be in
    the middle of a rotation, and a script that saves the same wrong password repeatedly must not lock the account.
    """

    async def attempt() -> None:
        try:
            await asyncio.to_thread(import_module, "ldap3")  # optional, and slow to import
        except ImportError:
            raise Unavailable("the Python package ldap3 is not installed") from None
        from .connection import DirectoryConnection, DirectoryError

        def bind(connection: DirectoryConnection) -> None:
            with connection.connected():
                if bind_name and password:
                    connection.bind_with_any(bind_name, [password])

        threads = DirectoryThreads()
        try:
            await threads.run(DirectoryConnection(settings), bind)
        except DirectoryError as error:
            raise Unavailable(str(error)) from None
        finally:
            threads.close()

    return Trial("connecting to the directory", attempt, settings.urls)
