"""``-machine``: runs a command with the credential of ``caveau machine join``, for scripts and timers on a host."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from ..errors import CommandError
from ..flags import Flag
from ..global_flags import HTTP
from ..invocation import Invocation

MACHINE = Flag(
    "machine", "string", "Log in as this machine, with the credential and the server that this user has joined."
)


def as_machine(handler: Callable[[Invocation], int]) -> Callable[[Invocation], int]:
    def handle(run: Invocation) -> int:
        if not run.flags.is_set("machine"):
            return handler(run)
        from ..http.client import ClientError
        from ..machines.credentials import load_credential

        # Ignoring one of these would write to another server than the user expects, or write instead of printing.
        for flag in HTTP:
            if run.flags.is_set(flag.name):
                raise CommandError(f"-machine cannot be used with -{flag.name}.", 1)
        credential = load_credential(run.flags.get_string("machine"))
        client = credential.client()
        with run.on_error(f"Error logging in as the machine {credential.name}"):
            token = credential.log_in(client)["client_token"]
        run.use_client(client := client.with_settings(token=token))
        try:
            return handler(run)
        finally:
            with suppress(ClientError):
                client.write("auth/token/revoke-self")

    return handle
