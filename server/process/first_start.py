"""Initializes a new server, and executes the requests in its configuration. Nobody has to store any keys.

The progress is recorded in the store, together with the changes of each request. If a start is interrupted or a request
fails, the next start continues there, after the configuration has been corrected.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson

from ...framework import Response, View
from ...framework.errors import CaveauError, InvalidRequest, StoreError
from ..config.first_requests import APPLY, OPERATIONS, FirstRequest, references
from ..core import Core
from ..requests.envelope import envelope
from ..requests.request import Incoming, new_request_id
from ..seal.init import initialize

_log = logging.getLogger("caveau.server.first_start")
_KEY = "core/first-start"
_PATIENCE = 10.0  # seconds to wait until a single node becomes the active one


async def first_start(core: Core) -> None:
    """Initialize the server if necessary, or raise CaveauError. Then execute the remaining requests."""
    requests, again, storage = core.config.first_requests, core.config.asked_again, core.config.storage
    if core.seal.by_shares or (storage is not None and storage.options.get("retry_join")):
        return  # in a cluster, only the node that joins no other does this
    if requests and not await core.seal.initialized():
        try:
            await initialize(core.seal, entries={_KEY: b"{}"}, with_token=False)
        except StoreError as error:
            raise StoreError(f"the server cannot be initialized: {error}") from error
        _log.info("initialized automatically, as configured")
    if core.seal.sealed or (not again and await core.physical.get(_KEY) is None):
        return
    if not requests:
        _log.warning(
            "the automatic initialization was not completed, and the configuration no longer has its requests:"
            " put them back if nobody can log in. Completed requests are not repeated"
        )
    elif not await _is_active(core):
        _log.error("the automatic initialization is not complete: restart this node when it can be the active one")
    else:
        raw = await core.unsealed().store.get(_KEY)
        noted = {"done": [each.path for each in requests]} if raw is None else orjson.loads(raw)
        noted["done"] = [path for path in noted.get("done", ()) if path not in again]
        try:
            await _Requests(core, requests, noted).send()
        except CaveauError as error:
            _log.error("%s. Correct the configuration, and start the server again to continue there", error)
        if again:  # whoever has forgotten a password has probably tried several
            await core.lockout.end_all()


async def _is_active(core: Core) -> bool:
    """Whether this node is the active one. Waits for the election in a cluster."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_PATIENCE):
            while core.namespaces is None or not core.namespaces.active:
                if core.seal.sealed:
                    return False
                await asyncio.sleep(0.05)
            return True
    return False


class _Requests:
    """``noted`` is the recorded progress: ``root_token`` is the token for the requests, ``done`` has the names of
    completed requests, and ``answers`` has the answers to which other requests refer."""

    def __init__(self, core: Core, requests: tuple[FirstRequest, ...], noted: dict[str, Any]) -> None:
        self._core, self._requests = core, requests
        self._noted = {"root_token": "", "done": [], "answers": {}, **noted}
        self._asked: dict[str, dict[str, Any]] = {}
        self._referred = {
            f"{each.get('initialize_name')}/{each.get(each['eval_source'] + '_name')}"
            for request in requests
            for each in references(request.fields)
        }

    async def send(self) -> None:
        """Raises CaveauError with the name of the request that failed."""
        store = self._core.unsealed().store
        if not self._noted["root_token"]:
            await store.run(self._begin)
        for request in self._requests:
            name = request.path
            try:
                if name not in self._noted["done"]:
                    await self._ask(name, request.fields)
                elif name in self._referred:
                    self._asked[name] = await self._value(request.fields)
            except CaveauError as error:
                # People may remove the requests from the configuration, and then no later start revokes it
                with contextlib.suppress(CaveauError):
                    await store.run(self._interrupt)
                raise InvalidRequest(f'initialize "{request.block}", request "{request.name}": {error}') from None
        await store.run(self._complete)
        _log.info("the requests of the initialize blocks are complete")

    async def _begin(self, txn: View) -> None:
        token = await self._core.unsealed().add_root_token(txn)
        self._noted = {**self._noted, "root_token": token}
        txn.put(_KEY, orjson.dumps(self._noted))

    async def _interrupt(self, txn: View) -> None:
        await self._revoke(txn)
        txn.put(_KEY, orjson.dumps({**self._noted, "root_token": ""}))

    async def _complete(self, txn: View) -> None:
        await self._revoke(txn)
        txn.delete(_KEY)

    async def _revoke(self, txn: View) -> None:
        tokens = self._core.unsealed().tokens
        await tokens.trees.revoke(txn, tokens.hash(self._noted["root_token"]))

    async def _ask(self, name: str, fields: Mapping[str, Any]) -> None:
        asked = self._asked[name] = await self._value(fields)
        noted = self._noted_with(name)
        if APPLY in asked:
            from ..apply.applying import apply
            from ..apply.own_api import OwnApi

            await apply(OwnApi(self._core.handle, self._noted["root_token"]), Path(asked[APPLY]))
        elif asked.get("when", True) not in (False, "false"):
            incoming = replace(
                self._incoming(asked), also_store=lambda txn, answer: txn.put(_KEY, self._noted_with(name, answer))
            )
            try:
                noted = self._noted_with(name, await self._core.handle(incoming))
            except CaveauError as error:
                if asked.get("allow_failure") not in (True, "true"):
                    raise
                _log.warning("%s failed, which is allowed: %s", name, error)
        await self._core.unsealed().store.change({_KEY: noted})
        self._noted = orjson.loads(noted)

    def _noted_with(self, name: str, answer: Response | None = None) -> bytes:
        """The progress after the request ``name``, as JSON."""
        answers = self._noted["answers"]
        if answer is not None and name in self._referred:
            answers = {**answers, name: envelope(answer, "")}
        return orjson.dumps({**self._noted, "done": [*self._noted["done"], name], "answers": answers})

    def _incoming(self, asked: Mapping[str, Any]) -> Incoming:
        operation = OPERATIONS.get(str(asked["operation"]))
        if operation is None:
            raise InvalidRequest(f"operation must be one of {', '.join(OPERATIONS)}")
        data, given = asked.get("data") or {}, asked.get("headers") or {}
        if not isinstance(data, dict) or not isinstance(given, dict):
            raise InvalidRequest("data and headers are maps: { name = value }")
        headers = {key: str(value[0] if isinstance(value, list) and value else value) for key, value in given.items()}
        return Incoming(
            new_request_id(),
            operation,
            str(asked["path"]).strip("/") + "/" * (operation in ("list", "scan")),
            token=str(asked.get("token", self._noted["root_token"])),
            data=data,
            headers=headers,
            remote_address="127.0.0.1",
            namespace=next((value for key, value in headers.items() if key.lower() == "x-vault-namespace"), ""),
        )

    async def _value(self, value: Any) -> Any:
        """Replace all references in ``value`` by the values they refer to."""
        if isinstance(value, list):
            return [await self._value(each) for each in value]
        if not isinstance(value, dict):
            return value
        if "eval_source" not in value:
            return {key: await self._value(each) for key, each in value.items()}
        return _typed(await self._found(value), str(value.get("eval_type", "any")))

    async def _found(self, value: Mapping[str, Any]) -> Any:
        match value["eval_source"]:
            case "env":
                name = str(value.get("env_var", ""))
                if name not in os.environ and value.get("require_present") in (True, "true"):
                    raise InvalidRequest(f"{name} is not in the environment")
                return _looked_at(f"the variable {name}", os.environ.get(name, ""))
            case "file":
                path = str(value.get("path", ""))
                try:
                    raw = await asyncio.to_thread(Path(path).read_bytes)
                    return _looked_at(path, raw.decode())
                except (OSError, UnicodeDecodeError) as error:
                    reason = getattr(error, "strerror", "it is not text")
                    raise InvalidRequest(f"{path} cannot be read: {reason}") from None
            case source:
                known = self._asked if source == "request" else self._noted["answers"]
                name = f"{value.get('initialize_name')}/{value.get(f'{source}_name')}"
                if name not in known:
                    raise InvalidRequest(f"there is no {source} of {name} in this start")
                found: Any = known[name]
                selector = value.get("field_selector", [])
                for each in selector if isinstance(selector, list) else [selector]:
                    if not isinstance(found, dict) or each not in found:
                        raise InvalidRequest(f"the {source} of {name} has no {each}")
                    found = found[each]
                return found


def _looked_at(source: str, text: str) -> str:
    """Log a warning if nobody could type ``text`` as a password."""
    if text.endswith("\n") and text.count("\n") == 1:
        _log.warning("%s ends with a line break, which becomes part of the value. Remove it from a password", source)
    return text


def _typed(value: Any, kind: str) -> Any:
    try:
        match kind:
            case "string":
                return value if isinstance(value, str) else orjson.dumps(value).decode()
            case "int":
                return int(value)
            case "float64":
                return float(value)
            case "bool":
                return value if isinstance(value, bool) else {"true": True, "false": False}[str(value).lower()]
            case "[]string":
                return [str(each) for each in value] if isinstance(value, list) else [str(value)]
            case "map":
                return dict(value)
    except (KeyError, TypeError, ValueError):
        raise InvalidRequest(f"the value from eval_source is not of type {kind}") from None
    return value
