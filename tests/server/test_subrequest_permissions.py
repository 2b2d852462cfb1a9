"""Subrequests do nothing for a caller that the caller could not do with direct requests.

Random policies apply to three mounts with the same secrets. On the first, the caller copies, moves, searches, restores,
exports, and queries who can read a secret. On the second, they try to read everything with direct requests. On the
third, they try to reproduce the changes of the first with direct requests.

Every value, field, note and name contains a unique marker, which identifies what a response reveals.

``CAVEAU_GATE_EXAMPLES`` is the number of policies, and ``CAVEAU_SEED`` is the first seed.
"""

import asyncio
import contextlib
import os
import random
import re
from collections.abc import Iterator
from typing import Any

import orjson
import pytest
from caveau.common.errors import CaveauError, PermissionDenied
from caveau.framework.formats.jsontext import dumps
from caveau.server.apply.api import ApiError
from caveau.server.apply.exporter import Exporter
from caveau.server.apply.internal_api import InternalApi
from caveau.tests.server.harness import Server

EXAMPLES = int(os.environ.get("CAVEAU_GATE_EXAMPLES", "40"))
SEED = int(os.environ.get("CAVEAU_SEED", "1"))

MARKER = re.compile(r"(?:name|value|field|note|user|entity)-\w+-m\d*")
NAMES = ("team/name-one-m", "team/name-two-m", "board/name-three-m", "name-four-m", "board/deep/name-five-m")
DELETED_NAME = "team/name-gone-m"
FOLDERS = ("", "team/", "board/", "board/deep/", "new/")
SECTIONS = (*["data", "metadata", "+"] * 3, "undelete", "restore", "deleted", "subkeys")
SCOPES = (*["*", "team/*", "new/*"] * 3, "board/*", "board/", "team/", "", *NAMES, DELETED_NAME)
CAPABILITIES = ("create", "read", "update", "delete", "list", "patch")
CONDITIONS = (
    'control_group = { factor "two" { identity { group_names = ["chiefs"] approvals = 1 } } }',
    'denied_parameters = { "version" = [] }',
    'allowed_parameters = { "data" = [] }',
    'list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"',
    "pagination_limit = 1",
    'min_wrapping_ttl = "1m"',
)


def markers_in(data: Any) -> set[str]:
    """Return the markers that occur in ``data``."""
    return set(MARKER.findall((data if isinstance(data, bytes) else dumps(data)).decode()))


def rules(random: random.Random, mounts: tuple[str, ...]) -> str:
    """Return a random policy with the same rules for each mount."""
    blocks = []
    for _ in range(random.randint(2, 8)):
        scope = f"{random.choice(SECTIONS)}/{random.choice(SCOPES)}"
        granted = random.sample(CAPABILITIES, random.randint(2, len(CAPABILITIES)))
        condition = random.choice(CONDITIONS) if random.random() < 0.3 else ""
        if condition.startswith(("list", "pagination")) and "list" not in granted:
            condition = ""
        words = ", ".join(f'"{word}"' for word in granted)
        blocks += [f'path "{mount}/{scope}" {{\n capabilities = [{words}]\n {condition}\n}}' for mount in mounts]
    for path, words in (
        ("sys/internal/acl/who-can", '"read", "sudo"'),
        ("auth/userpass/users/", '"list"'),
        ("identity/entity/name/", '"list"'),
    ):
        if random.random() < 0.5:
            blocks.append(f'path "{path}" {{ capabilities = [{words}] }}')
    return "\n".join(blocks)


class Observer:
    """A caller that collects in ``knows`` the markers that responses have revealed to it."""

    def __init__(self, server: Server, token: str) -> None:
        self._server = server
        self.token = token
        self.knows: set[str] = set()

    async def request(self, op: str, path: str, data: dict[str, Any] | None = None) -> Any:
        """Send a request and return the response data, or None if the request fails."""
        try:
            response = await self._server.call(op, path, data, self.token)
        except CaveauError as error:
            self.knows |= markers_in(error.messages) - markers_in([path, data])
            self.knows |= markers_in(error.data or {})
            return None
        self.knows |= markers_in([response.data, list(response.warnings)]) - markers_in([path, data])
        return {} if response.data is None else response.data

    async def probe_mount(self, mount: str) -> None:
        """Try every request that could reveal something."""
        await self.request("read", "sys/internal/ui/resultant-acl")
        for people in ("auth/userpass/users/", "identity/entity/name/"):
            await self.request("list", people)
        names = (
            *NAMES,
            DELETED_NAME,
            *(f"new/{secret_name.rpartition('/')[2]}" for secret_name in (*NAMES, DELETED_NAME)),
        )
        for undeleted in (False, True):
            for name in names if undeleted else ():
                await self.request("update", f"{mount}/restore/{name}")
                await self.request("update", f"{mount}/undelete/{name}", {"versions": [1, 2]})
            for folder in FOLDERS:
                for section in ("metadata", "detailed-metadata", "deleted"):
                    after = {}
                    while keys := (await self.request("list", f"{mount}/{section}/{folder}", after) or {}).get("keys"):
                        after = {"after": keys[-1]}
            for name in names:
                for section in ("data", "metadata", "subkeys", "deleted"):
                    await self.request("read", f"{mount}/{section}/{name}")
                for version in ("1", "2"):
                    await self.request("read", f"{mount}/data/{name}", {"version": version})


async def fill(server: Server, mount: str, random: random.Random) -> None:
    """Mount KV version 2 and fill it with marked secrets, with random versions, metadata and deletions."""
    await server.call("update", f"sys/mounts/{mount}", {"type": "kv-v2"})
    for name in (*NAMES, DELETED_NAME):
        word = name.rpartition("name-")[2].removesuffix("-m")
        for version in range(random.randint(1, 2)):
            data = {f"field-{word}-m{version}": f"value-{word}-m{version}", "username": f"user-{word}-m{version}"}
            await server.call("update", f"{mount}/data/{name}", {"data": data})
        settings: dict[str, Any] = {"custom_metadata": {"about": f"note-{word}-m"}} if random.random() < 0.5 else {}
        if random.random() < 0.2:
            settings["max_versions"] = 5
        await server.call("update", f"{mount}/metadata/{name}", settings)
        if random.random() < 0.4:
            await server.call("update", f"{mount}/delete/{name}", {"versions": [random.randint(1, 2)]})
    await server.call("delete", f"{mount}/metadata/{DELETED_NAME}")


async def contents(server: Server, mount: str) -> dict[str, dict[str, set[str]]]:
    """Return the markers in each version of every secret, including deleted versions."""
    markers: dict[str, dict[str, set[str]]] = {}
    engine, storage = (
        server.tenant.router.get(f"{mount}/").engine,
        server.tenant.storage(server.tenant.store, f"{mount}/"),
    )
    async for name in engine.names(storage):
        secret = await engine.load_secret(storage, name)
        texts = {number: await engine.load_data(storage, name, int(number)) for number in secret.versions}
        markers[name] = {number: markers_in(text) for number, text in texts.items() if text}
    return markers


def random_request(random: random.Random) -> tuple[str, str, dict[str, Any]]:
    """Return the operation, path and parameters of a random request. MOUNT is a placeholder for the mount."""
    source = random.choice((*NAMES, *FOLDERS[:4], "team", DELETED_NAME))
    target = random.choice(("new/", "new/name-target", "team/", "board/", "new/copy"))
    return random.choice(
        (
            ("update", "sys/copy", {"from": f"MOUNT/{source}", "to": f"MOUNT/{target}"}),
            ("update", "sys/copy", {"from": f"MOUNT/{source}", "to": f"MOUNT/{target}"}),
            ("update", "sys/move", {"from": f"MOUNT/{source}", "to": f"MOUNT/{target}"}),
            ("update", "sys/move", {"from": f"MOUNT/{source}", "to": f"MOUNT/{target}"}),
            ("read", "sys/search", {"query": "", "folder": "MOUNT"}),
            ("read", "sys/search", {"query": "user-", "folder": "MOUNT", "data": "true"}),
            ("read", "sys/internal/acl/who-can", {"path": f"MOUNT/{source}"}),
            ("update", f"MOUNT/restore/{DELETED_NAME}", {}),
        )
    )


def on_mount(mount: str, request: tuple[str, str, dict[str, Any]]) -> tuple[str, str, dict[str, Any]]:
    """Substitute ``mount`` for the MOUNT placeholder in a request."""
    op, path, data = request
    return op, path.replace("MOUNT", mount), {name: value.replace("MOUNT", mount) for name, value in data.items()}


@contextlib.contextmanager
def explained(text: str) -> Iterator[None]:
    """Add ``text`` as a note to any assertion that fails in the block."""
    try:
        yield
    except AssertionError as error:
        error.add_note(text)
        raise


@pytest.mark.parametrize("uses", [1, 9])
async def test_a_use_limited_token_is_denied_with_a_hint(server, uses):
    await server.call("update", "kv-v2/data/app", {"data": {"v": 1}})
    for request in (
        ("read", "sys/search", {"query": "app"}),
        ("update", "sys/copy", {"from": "kv-v2/app", "to": "kv-v2/new"}),
        ("list", "kv-v2/deleted"),
    ):
        with pytest.raises(PermissionDenied) as denial:
            await server.call(*request, token=await server.token(["root"], num_uses=uses, ttl="1h"))
        assert "limited number of uses" in denial.value.hint


@pytest.mark.slow
async def test_subrequests_allow_no_more_than_direct_requests(tmp_path):
    server = await Server(keep_deleted_for=3600).start()
    log = tmp_path / "audit"
    await server.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    await server.call("update", "sys/auth/userpass", {"type": "userpass"})
    await server.policy("all", 'path "*" { capabilities = ["read"] }')
    await server.call("update", "auth/userpass/users/user-one-m", {"password": "x", "token_policies": "all"})
    await server.call("update", "identity/entity", {"name": "entity-one-m", "policies": ["all"]})
    done = 0
    for seed in range(SEED, SEED + EXAMPLES):
        mounts = tuple(f"{letter}{seed}" for letter in "abc")
        for mount in mounts:
            await fill(server, mount, random.Random(seed))
        rng = random.Random(seed)
        policy = rules(rng, mounts)
        await server.policy("some", policy)
        token = await server.token(["some"])
        request = random_request(rng)
        with explained(f"seed {seed}: {request}\n{policy}"):
            done += await compare(server, token, mounts, request, log)
        for mount in mounts:
            await server.call("delete", f"sys/mounts/{mount}")
    assert done > EXAMPLES / 10  # Otherwise, the policies are too strict to prove anything.
    await server.core.stop()


async def compare(server: Server, token: str, mounts: tuple[str, ...], request: Any, log: Any) -> bool:
    """Send ``request``, assert that it reveals and changes no more than direct requests could, and return whether it
    returned data.
    """
    first, second, third = mounts
    before = await contents(server, first)
    start = (await asyncio.to_thread(log.stat)).st_size
    indirect, direct = Observer(server, token), Observer(server, token)
    result = await indirect.request(*on_mount(first, request))
    logged = (await asyncio.to_thread(log.read_bytes))[start:]
    after = await contents(server, first)
    with contextlib.suppress(ApiError):
        async for _, objects in Exporter(InternalApi(server.core.handle, token)).secrets():
            indirect.knows |= markers_in(objects)
    await indirect.probe_mount(first)
    await direct.probe_mount(second)
    assert indirect.knows <= direct.knows | {"name-target"}

    read, listed = paths_in(logged, first)
    for name, versions in after.items():
        if name in before:
            continue
        for markers in versions.values():
            assert markers <= direct.knows or request[1].startswith("MOUNT/restore")
            data = {"data": dict.fromkeys(markers, "")}
            # "create" alone is enough for a secret with several versions, since they are stored together
            assert await Observer(server, token).request("update", f"{third}/data/{name}", data) is not None
            await server.call("delete", f"{third}/metadata/{name}")
        sources = {
            old for old, texts in before.items() if any(markers in texts.values() for markers in versions.values())
        }
        assert not sources or sources & read
    for name in before.keys() - after.keys():
        assert await Observer(server, token).request("delete", f"{third}/metadata/{name}") is not None
    if request[1] == "sys/search" and result:
        for path in result["keys"]:
            folder = path.removeprefix(f"{first}/").rpartition("/")[0]
            assert folder in listed or path.removeprefix(f"{first}/") in read
    return bool(result)


def paths_in(log: bytes, mount: str) -> tuple[set[str], set[str]]:
    """Return the secrets that were read and the folders that were listed in a mount, according to the audit log."""
    read, listed = set(), set()
    for line in log.splitlines():
        entry = orjson.loads(line)
        request = entry["request"]
        if entry["type"] == "response" and not entry.get("error") and request["path"].startswith(f"{mount}/"):
            name = request["path"].removeprefix(f"{mount}/").partition("/")[2]
            if request["operation"] == "read":
                read.add(name)
            elif request["operation"] == "list":
                listed.add(name.rstrip("/"))
    return read, listed
