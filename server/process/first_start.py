"""Self-initialization: initializes a new server and runs the requests in its configuration. No keys need to be kept.

Progress is stored in the same transaction as the changes of each request. If a start is interrupted or a request fails,
the next start resumes from there, once the configuration has been corrected.
"""

import asyncio
import base64
import contextlib
import logging
import os
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import orjson

from ...common.errors import AlreadyInitialized, CaveauError, InvalidRequest, NotFound, StoreError
from ...framework import Response, View
from ...storage.encryption.keyring import KEY_SIZE
from ...storage.location import location_of
from ..access.requests.envelope import envelope
from ..access.requests.request import LogicalRequest, new_request_id
from ..config.init_requests import APPLY, OPERATIONS, InitRequest, find_references
from ..core import Core
from ..seal.init import ExistingKey, initialize
from ..seal.shares import ShareConfig

_log = logging.getLogger("caveau.server.first_start")
_PROGRESS_KEY = "core/first-start"
_SCHEDULES_PATH = "sys/storage/raft/snapshot-auto/config"
_ELECTION_TIMEOUT_SECONDS = 10.0  # for a single node to become active


async def first_start(core: Core) -> None:
    """Initialize the server if necessary, then run the configured requests that have not completed yet.

    Raises CaveauError if initialization fails. A failed request is only logged.
    """
    requests, to_repeat, storage = core.config.first_requests, core.config.initialize_again, core.config.storage
    if core.seal.uses_shamir or (storage is not None and storage.options.get("retry_join")):
        return  # in a cluster, only the node without retry_join initializes
    if requests and not await core.seal.initialized():
        try:
            await initialize_without_token(core)
        except AlreadyInitialized:
            return  # by another server that shares the store, which also runs the requests
        except StoreError as error:
            failure = StoreError(f"failed to initialize the server: {error}")
            failure.status = error.status  # 503 shows that another attempt can succeed
            raise failure from error
    if core.seal.sealed or (not to_repeat and await core.physical.get(_PROGRESS_KEY) is None):
        return
    if not requests:
        _log.warning(
            "the automatic initialization was not completed, and its requests are no longer in the "
            "configuration: restore them if nobody can log in. Completed requests are not repeated"
        )
    elif not await wait_until_active(core):
        _log.error("the automatic initialization is not complete: restart this node when it can become the active node")
    else:
        try:
            await run_requests(core, to_repeat)
        except CaveauError as error:
            _log.error("%s. Fix the configuration and restart the server to resume from this request", error)
        if to_repeat:  # a user who forgot a password has probably been locked out
            await core.current.lockout.unlock_all()


async def initialize_without_token(core: Core) -> None:
    """Initialize the server, with all configured requests still to run. Raises CaveauError."""
    path = core.config.initial_recovery_key_file
    recovery_key = await asyncio.to_thread(_read_recovery_key, path) if path else None
    progress = orjson.dumps({"is_new": True})
    await initialize(core.seal, entries={_PROGRESS_KEY: progress}, with_token=False, existing=recovery_key)
    _log.info("initialized automatically, as configured")


def _read_recovery_key(path: str) -> ExistingKey | None:
    """Raises InvalidRequest if the file is unreadable or malformed."""
    try:
        key = base64.b64decode(Path(path).read_bytes())
    except FileNotFoundError:  # The keys of an earlier installation, restored for its snapshots, may lack this one.
        _log.warning(
            "%s is missing, so the server has no recovery key. To create one, run: "
            "caveau operator rotate-keys -init -target=recovery -key-shares=1 -key-threshold=1",
            path,
        )
        return None
    except OSError as error:
        raise InvalidRequest(f"{path} cannot be read: {error.strerror}") from None
    except ValueError:
        key = b""
    if len(key) != KEY_SIZE:
        raise InvalidRequest(f"{path} must have {KEY_SIZE} bytes in base64: generate them with openssl rand -base64 32")
    return ExistingKey(key, ShareConfig(1, 1))


async def run_requests(core: Core, to_repeat: Collection[str]) -> None:
    """Run the requests that have not completed, and those in ``to_repeat``, on the active node. Raises CaveauError."""
    requests, raw = core.config.first_requests, await core.unsealed().store.get(_PROGRESS_KEY)
    progress = {"done": [request.path for request in requests]} if raw is None else orjson.loads(raw)
    progress["done"] = [path for path in progress.get("done", ()) if path not in to_repeat]
    await _InitRequestRunner(core, requests, progress).run()


async def wait_until_active(core: Core) -> bool:
    """Wait for the election, and return whether this node became active before the timeout."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_ELECTION_TIMEOUT_SECONDS):
            while core.namespaces is None or not core.namespaces.active:
                if core.seal.sealed:
                    return False
                await asyncio.sleep(0.05)
            return True
    return False


class _InitRequestRunner:
    """Runs the requests of the ``initialize`` blocks.

    ``progress`` is the stored state: ``root_token`` is the token for the requests, ``done`` lists the completed
    requests, and ``answers`` holds the responses that other requests refer to. ``is_new`` is absent when requests
    are repeated.
    """

    def __init__(self, core: Core, requests: tuple[InitRequest, ...], progress: dict[str, Any]) -> None:
        self._core, self._requests = core, requests
        self._progress = {"root_token": "", "done": [], "answers": {}, **progress}
        self._resolved_requests: dict[str, dict[str, Any]] = {}
        self._referenced_names = {
            f"{reference.get('initialize_name')}/{reference.get(reference['eval_source'] + '_name')}"
            for request in requests
            for reference in find_references(request.fields)
        }

    async def run(self) -> None:
        """Run the remaining requests with a temporary root token, then revoke it. Raises CaveauError naming a failed
        request.
        """
        store = self._core.unsealed().store
        if not self._progress["root_token"]:
            await store.run(self._create_root_token)
        for request in self._requests:
            name = request.path
            try:
                if name not in self._progress["done"]:
                    await self._run_request(name, request.fields)
                elif name in self._referenced_names:
                    self._resolved_requests[name] = await self._resolve_references(request.fields)
            except CaveauError as error:
                # Revoke the token now: if the operator removes the requests from the configuration, no later start
                # will.
                with contextlib.suppress(CaveauError):
                    await store.run(self._interrupt)
                raise InvalidRequest(f'initialize "{request.block}", request "{request.name}": {error}') from None
        if self._progress.get("is_new"):
            await self._schedule_snapshots()
        await store.run(self._complete)
        _log.info("completed all requests in the initialize blocks")

    async def _schedule_snapshots(self) -> None:
        """Schedule daily snapshots next to the data, unless there is a schedule, or the data is not in local files."""
        location = location_of(self._core.physical)
        if location is None or self._core.config.is_dev:
            return
        settings = {
            "storage_type": "local",
            "path_prefix": str(location.directory.absolute() / "snapshots"),
            "interval": "24h",
            "retain": 14,
            "keep_latest": True,
        }
        try:
            if not await self._has_schedule():
                fields = {"operation": "update", "path": f"{_SCHEDULES_PATH}/daily", "data": settings}
                await self._core.handle(self._build_request(fields))
        except CaveauError as error:
            with contextlib.suppress(CaveauError):
                await self._core.unsealed().store.run(self._interrupt)
            raise InvalidRequest(f"the daily snapshots could not be scheduled: {error}") from None

    async def _has_schedule(self) -> bool:
        with contextlib.suppress(NotFound):
            listing = await self._core.handle(self._build_request({"operation": "list", "path": _SCHEDULES_PATH}))
            return bool(listing.data and listing.data.get("keys"))
        return False

    async def _create_root_token(self, txn: View) -> None:
        """Create the temporary root token, and store it with the progress."""
        token = await self._core.unsealed().add_root_token(txn)
        self._progress = {**self._progress, "root_token": token}
        txn.put(_PROGRESS_KEY, orjson.dumps(self._progress))

    async def _interrupt(self, txn: View) -> None:
        """Revoke the temporary root token after a failure, keeping the progress for the next start."""
        await self._revoke_root_token(txn)
        txn.put(_PROGRESS_KEY, orjson.dumps({**self._progress, "root_token": ""}))

    async def _complete(self, txn: View) -> None:
        """Revoke the temporary root token, and delete the progress record."""
        await self._revoke_root_token(txn)
        txn.delete(_PROGRESS_KEY)

    async def _revoke_root_token(self, txn: View) -> None:
        """Revoke the temporary root token of self-initialization, with its child tokens."""
        tokens = self._core.unsealed().tokens
        await tokens.trees.revoke(txn, tokens.hash(self._progress["root_token"]))

    async def _run_request(self, name: str, fields: Mapping[str, Any]) -> None:
        """Run one configured request, unless its ``when`` is false, and store the progress."""
        resolved = self._resolved_requests[name] = await self._resolve_references(fields)
        progress = self._serialize_progress(name)
        if APPLY in resolved:
            from ..apply.applier import apply
            from ..apply.internal_api import InternalApi

            await apply(InternalApi(self._core.handle, self._progress["root_token"]), Path(resolved[APPLY]))
        elif resolved.get("when", True) not in (False, "false"):
            request = replace(
                self._build_request(resolved),
                also_store=lambda txn, response: txn.put(_PROGRESS_KEY, self._serialize_progress(name, response)),
            )
            try:
                progress = self._serialize_progress(name, await self._core.handle(request))
            except CaveauError as error:
                if resolved.get("allow_failure") not in (True, "true"):
                    raise
                _log.warning("%s failed; continuing because failure is allowed: %s", name, error)
        await self._core.unsealed().store.change({_PROGRESS_KEY: progress})
        self._progress = orjson.loads(progress)

    def _serialize_progress(self, name: str, response: Response | None = None) -> bytes:
        """Serialize the progress with the request ``name`` completed, including its response if another request refers
        to it.
        """
        answers = self._progress["answers"]
        if response is not None and name in self._referenced_names:
            answers = {**answers, name: envelope(response, "")}
        return orjson.dumps({**self._progress, "done": [*self._progress["done"], name], "answers": answers})

    def _build_request(self, resolved: Mapping[str, Any]) -> LogicalRequest:
        """Build a logical request from the resolved fields of a ``request`` block. Raises InvalidRequest if they are
        invalid.
        """
        operation = OPERATIONS.get(str(resolved["operation"]))
        if operation is None:
            raise InvalidRequest(f"operation must be one of {', '.join(OPERATIONS)}")
        data, raw_headers = resolved.get("data") or {}, resolved.get("headers") or {}
        if not isinstance(data, dict) or not isinstance(raw_headers, dict):
            raise InvalidRequest("data and headers must be maps, such as { name = value }")
        headers = {
            key: str(value[0] if isinstance(value, list) and value else value) for key, value in raw_headers.items()
        }
        return LogicalRequest(
            new_request_id(),
            operation,
            str(resolved["path"]).strip("/") + "/" * (operation in ("list", "scan")),
            token=str(resolved.get("token", self._progress["root_token"])),
            data=data,
            headers=headers,
            remote_address="127.0.0.1",
            from_config=True,
            namespace=next((value for key, value in headers.items() if key.lower() == "x-vault-namespace"), ""),
        )

    async def _resolve_references(self, value: Any) -> Any:
        """Return ``value`` with every ``eval_source`` reference replaced by the value that it refers to."""
        if isinstance(value, list):
            return [await self._resolve_references(item) for item in value]
        if not isinstance(value, dict):
            return value
        if "eval_source" not in value:
            return {key: await self._resolve_references(item) for key, item in value.items()}
        return _convert_type(await self._lookup_reference(value), str(value.get("eval_type", "any")))

    async def _lookup_reference(self, value: Mapping[str, Any]) -> Any:
        """Return the value of one reference: an environment variable, a file, or a field of an earlier request or
        response.
        """
        match value["eval_source"]:
            case "env":
                name = str(value.get("env_var", ""))
                if name not in os.environ and value.get("require_present") in (True, "true"):
                    raise InvalidRequest(f"environment variable {name} is not set")
                return _warn_trailing_newline(f"the variable {name}", os.environ.get(name, ""))
            case "file":
                path = str(value.get("path", ""))
                try:
                    raw = await asyncio.to_thread(Path(path).read_bytes)
                    return _warn_trailing_newline(path, raw.decode())
                except (OSError, UnicodeDecodeError) as error:
                    reason = getattr(error, "strerror", "not a text file")
                    raise InvalidRequest(f"{path} cannot be read: {reason}") from None
            case source:
                earlier = self._resolved_requests if source == "request" else self._progress["answers"]
                name = f"{value.get('initialize_name')}/{value.get(f'{source}_name')}"
                if name not in earlier:
                    raise InvalidRequest(
                        f"cannot refer to the {source} of {name}: that request has not run since the server started"
                    )
                selected: Any = earlier[name]
                selector = value.get("field_selector", [])
                for key in selector if isinstance(selector, list) else [selector]:
                    if not isinstance(selected, dict) or key not in selected:
                        raise InvalidRequest(f"the {source} of {name} has no field {key}")
                    selected = selected[key]
                return selected


def _warn_trailing_newline(source: str, text: str) -> str:
    """Return ``text``, after logging a warning if it ends in a newline, which nobody could type as part of a
    password.
    """
    if text.endswith("\n") and text.count("\n") == 1:
        _log.warning(
            "%s ends with a newline, which becomes part of the value. If the value is a password, remove the newline",
            source,
        )
    return text


def _convert_type(value: Any, kind: str) -> Any:
    """Convert a resolved value to the ``eval_type`` named by ``kind``. Raises InvalidRequest if that is impossible."""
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
                return [str(item) for item in value] if isinstance(value, list) else [str(value)]
            case "map":
                return dict(value)
    except KeyError, TypeError, ValueError:
        raise InvalidRequest(f"the value from eval_source is not of type {kind}") from None
    return value
