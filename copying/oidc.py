"""Copies the identity token and OIDC provider configuration: keys (without key material), roles, scopes and clients."""

import re
from functools import partial

from ..server.apply.owned import BUILTIN_OBJECTS, is_unmodified_builtin
from .servers import Data, NotCopied, ServerPair

_OIDC_PATH = "identity/oidc"
_RANDOM_CLIENT_ID = re.compile(r"[A-Za-z0-9]{32}")


async def copy_oidc(servers: ServerPair) -> None:
    """Copy all OIDC objects in dependency order.

    Keys are copied twice: clients refer to keys, and keys refer to client IDs, which can change on the new server.
    """
    client_ids: dict[str, str] = {}
    for kind in ("assignment", "scope", "key", "client", "role", "key", "provider"):
        paths = servers.walk_source(f"{_OIDC_PATH}/{kind}")
        await servers.copy_each(partial(_copy_object, servers, client_ids, kind), paths)


async def _copy_object(servers: ServerPair, client_ids: dict[str, str], kind: str, path: str) -> None:
    """Copy one OIDC object of type ``kind``. Built-in objects that still have their defaults are skipped.

    ``client_ids`` maps the old IDs of the clients that have been copied to their new IDs.
    """
    if path in BUILTIN_OBJECTS and is_unmodified_builtin(path, await servers.read_source(path)):
        return
    if kind == "client":
        await _copy_client(servers, client_ids, path)
    elif data := await servers.read_source(path):
        if allowed := data.get("allowed_client_ids"):
            data["allowed_client_ids"] = sorted(client_ids.get(id, id) for id in allowed)
        provider = _convert_default_provider if path in BUILTIN_OBJECTS else _convert_provider
        await servers.copy_data(path, data, provider if kind == "provider" else dict)


def _convert_provider(data: Data) -> Data:
    """Convert a provider to a request. Its issuer is read as a full URL, but must be written without the path."""
    return data | {"issuer": data["issuer"].partition("/v1/")[0]}


def _convert_default_provider(data: Data) -> Data:
    """Convert the default provider to a request by dropping its issuer, which is always the server's own address."""
    return {name: value for name, value in data.items() if name != "issuer"}


async def _copy_client(servers: ServerPair, client_ids: dict[str, str], path: str) -> None:
    """Copy an OIDC client, and record its new ID in ``client_ids``.

    A chosen client ID is kept if the new server allows that. Raises NotCopied to report a new client's credentials.
    """
    client, is_new = await servers.read_source(path), not await servers.read_target(path)
    old_id = (await servers.old.read(path) or {})["client_id"]
    is_random, target = _RANDOM_CLIENT_ID.fullmatch(old_id), servers.target_description
    settings = {key: value for key, value in client.items() if key not in ("client_id", "client_secret")}
    if is_new and not is_random and target is not None and "client_id" in target.fields(target.template(path)):
        settings["client_id"] = old_id
    await servers.write_if_changed(path, settings)
    client_ids[old_id] = new_id = (await servers.read_target(path))["client_id"]
    # ``servers.ids`` replaces an ID in every text that is copied later. A chosen ID is an ordinary word, such as
    # "wiki", which also occurs in policy names, paths and URLs.
    if is_random:
        servers.ids.add(old_id, new_id)
    if is_new and new_id != old_id:
        raise NotCopied("the new server assigned a new client_id and client_secret: update the application")
    if is_new and client.get("client_secret"):
        raise NotCopied("the new server assigned a new client_secret: update the application")
