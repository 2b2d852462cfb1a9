"""Runs a lockdown on an in-process server, also while a rotation is pending."""

from collections.abc import Awaitable, Callable
from inspect import iscoroutinefunction
from typing import Any

import pytest
from caveau.common.errors import CaveauError, InvalidRequest
from caveau.server.namespaces.intents import Intents
from caveau.tests.server.harness import Server

pending_cases = pytest.mark.parametrize("has_arrived", [False, True])
finishing_cases = pytest.mark.parametrize("is_repeated", [False, True])


async def lock_down(server: Server) -> None:
    body = {"keys": server.keys, "secret_shares": 1, "secret_threshold": 1}
    new = (await server.call("update", "sys/lockdown", body)).data
    await server.call("update", new["verification_path"], {"key": new["keys"][0], "nonce": new["verification_nonce"]})
    server.keys, server.root = new["keys"], new["root_token"]
    server.clock.advance(1)


async def rotate_across(
    event: Callable[[Server], Awaitable[object]],
    server: Server,
    path: str,
    setter: tuple[type, str],
    *,
    has_arrived: bool = False,
    is_repeated: bool = False,
) -> str:
    """Interrupt the rotation at ``path``, run ``event``, finish the rotation, and return its first password.

    ``setter`` is the method whose last argument the external system gets as the password, if that ``has_arrived``.
    With ``is_repeated``, a second request finishes the rotation. Otherwise, the recovery of the first one does.
    """
    real, passwords = getattr(*setter), []

    def fail(*arguments: Any) -> None:
        passwords.append(arguments[-1])
        raise InvalidRequest("the connection was lost")

    def interrupt(*arguments: Any) -> None:
        if has_arrived:
            real(*arguments)
        fail(*arguments)

    async def interrupt_async(*arguments: Any) -> None:
        if has_arrived:
            await real(*arguments)
        fail(*arguments)

    async def postpone(*_: Any, **__: Any) -> None:
        raise InvalidRequest("not yet")

    with pytest.MonkeyPatch.context() as recovery:
        recovery.setattr(Intents, "_recover_in_txn", postpone)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(*setter, interrupt_async if iscoroutinefunction(real) else interrupt)
            with pytest.raises(CaveauError):
                await server.call("update", path)
        await event(server)
        if is_repeated:
            await server.call("update", path)
    server.clock.advance(600)
    await server.reap()
    await server.wait_for_intents()
    return passwords[0]
