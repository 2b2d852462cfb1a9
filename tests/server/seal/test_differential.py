"""Runs the same seal lifecycle against OpenBao (over HTTP) and Caveau, and expects the same responses and errors."""

import asyncio
import base64
import contextlib
import http.client
import json
import re
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import pytest
from caveau.common.errors import CaveauError
from caveau.server.seal.generate_root import decode_token, to_openbao_format
from caveau.server.seal.init import init_status, initialize
from caveau.server.seal.rekey import rotate_status
from caveau.server.seal.rotation import configure_rotation, key_status, rotate, rotation_config
from caveau.storage.encryption import shamir
from caveau.storage.inmem import InmemStore
from caveau.storage.seals.shamir import ShamirSeal
from caveau.tests.support.peers import BAO_CONFIG, Server, bao_server_sealed, wait_until_auto_unseal_stops

from .conftest import FakeAutoSeal, Node, PgpUser, damaged

pytestmark = pytest.mark.peer

StatusAndBody = tuple[int, Any]


async def rotate_root(core) -> None:
    assert not await core.root_key.replace()


class Bao:
    def __init__(self, server: Server) -> None:
        self.server = server
        self.token = ""

    async def __call__(self, method: str, path: str, **body: Any) -> StatusAndBody:
        status, text = await asyncio.to_thread(self._request, method, path, json.dumps(body))
        response = json.loads(text) if text else None
        if isinstance(response, dict) and response.get("data") is not None:
            response = response["data"]
        return status, response

    def _request(self, method: str, path: str, body: str) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.server.netloc, timeout=120)) as connection:
            connection.request(method, "/v1/sys/" + path, body, {"X-Vault-Token": self.token})
            with connection.getresponse() as response:
                return response.status, response.read()


class Caveau:
    def __init__(self, node: Node) -> None:
        core, rekey, root = node.core, node.rekey, node.root

        async def now(value: Any) -> Any:
            return value

        async def rotated(call: Awaitable[dict[str, Any]]) -> dict[str, Any]:
            return rotate_status(await call)

        async def shaped(call: Awaitable[dict[str, Any]], update: bool) -> dict[str, Any]:
            return to_openbao_format(await call, update=update)

        self._calls: dict[str, Callable[..., Awaitable[Any]]] = {
            "GET init": lambda: init_status(core),
            "PUT init": lambda stored_shares=0, **p: initialize(core, **p),  # see InitParams
            "GET seal-status": core.status,
            "PUT unseal": core.unseal,
            "PUT seal": core.seal,
            "GET key-status": lambda: now(key_status(core)),
            "PUT rotate": lambda: rotate(core),
            "GET rotate/config": lambda: now(rotation_config(core)),
            "PUT rotate/config": lambda **p: configure_rotation(core, **p),
            "POST rotate/root": lambda: rotate_root(core),
            "POST decode-token": lambda **p: now(decode_token(**p)),
        }
        for prefix, operation in (("rekey", rekey), ("rekey-recovery-key", node.rekey_recovery)):
            self._calls |= {
                f"GET {prefix}/init": operation.status,
                f"PUT {prefix}/init": operation.init,
                f"PUT {prefix}/update": operation.update,
                f"DELETE {prefix}/init": lambda operation=operation: now(operation.cancel()),
                f"GET {prefix}/verify": operation.verify_status,
                f"PUT {prefix}/verify": operation.verify,
                f"DELETE {prefix}/verify": operation.cancel_verify,
            }
        self._calls |= {
            "GET rekey/backup": rekey.backup,
            "DELETE rekey/backup": rekey.delete_backup,
            "GET rotate/root/init": lambda: rotated(rekey.status()),
            "POST rotate/root/init": lambda **p: rotated(rekey.init(**p)),
            "POST rotate/root/update": lambda **p: rotated(rekey.update(**p)),
            "DELETE rotate/root/init": lambda: now(rekey.cancel()),
            "GET rotate/root/verify": rekey.verify_status,
            "POST rotate/root/verify": rekey.verify,
            "GET generate-root/attempt": root.status,
            "PUT generate-root/attempt": root.init,
            "PUT generate-root/update": root.update,
            "DELETE generate-root/attempt": lambda: now(root.cancel()),
            "GET generate-root-token/attempt": lambda: shaped(root.status(), False),
            "POST generate-root-token/attempt": lambda **p: shaped(root.init(**p), False),
            "POST generate-root-token/update": lambda **p: shaped(root.update(**p), True),
        }

    async def __call__(self, method: str, path: str, **body: Any) -> StatusAndBody:
        try:
            response = await self._calls[f"{method} {path}"](**body)
        except CaveauError as error:
            return error.status, {"errors": error.messages}
        return (204, None) if response is None else (200, response)


# Intentional differences: Caveau follows Vault in the name build_date and an otp_length of 28. Client errors return
# 400, because a Vault client retries a 500 and the retry would count as a first share.
BUILD_KEYS = {"commit_date": "build_date"}
MESSAGE_DIFFERENCES = {
    "root generation already in progress for this namespace": "root generation already in progress",
    "invalid key: failed to setup unseal key: crypto/aes: invalid key size 31": (
        "unable to retrieve stored keys: invalid key: an unseal key must be 32 bytes, not 31"
    ),
}
VARYING_FIELDS = {"version", "build_date", "cluster_name", "cluster_id", "install_time", "encryptions", "otp_length"}
SHARE_FIELDS = {"keys", "keys_base64", "recovery_keys", "recovery_keys_base64"}
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def comparable(response: Any, key: str = "") -> Any:
    """Normalize a response for comparison, masking random values and intentional differences."""
    if isinstance(response, dict):
        shared = {name: value for name, value in response.items() if not name.startswith("caveau_")}
        response = {BUILD_KEYS.get(name, name): value for name, value in shared.items()}
        return {name: comparable(value, key if key in SHARE_FIELDS else name) for name, value in response.items()}
    if isinstance(response, list):
        return [comparable(item, key) for item in response]
    if key in VARYING_FIELDS or (
        key in ("root_token", "encoded_token", "encoded_root_token", "otp", "token") and response
    ):
        return type(response).__name__
    if key in SHARE_FIELDS:
        return len(response) if len(response) <= 66 else "PGP message"
    if isinstance(response, str):
        for theirs, text in MESSAGE_DIFFERENCES.items():
            response = response.replace(theirs, text)
        response = re.sub(r"^1 error occurred:\n\t\* (.*)\n\n$", r"\1", response)
        response = re.sub(r"illegal base64 data at input byte \d+", "illegal base64 data", response)
        return _UUID.sub("UUID", response)
    return response


class Pair:
    """Sends each request to both servers, asserts that the responses match, and returns both."""

    def __init__(self, bao: Bao, ours: Caveau) -> None:
        self._bao, self._ours = bao, ours

    async def __call__(
        self, method: str, path: str, both: dict[str, Any] | None = None, **per_server: tuple[Any, Any]
    ) -> tuple[Any, Any]:
        """Send a request with the parameters in ``both``. Each keyword argument is a pair of values, OpenBao's
        first.
        """
        bodies = [{**(both or {}), **{name: pair[side] for name, pair in per_server.items()}} for side in (0, 1)]
        theirs = await self._bao(method, path, **bodies[0])
        mine = await self._ours(method, path, **bodies[1])
        status = 400 if theirs[0] == 500 else theirs[0]
        context = f"{method} {path} {sorted(bodies[0])}"
        assert (context, mine[0], comparable(mine[1])) == (context, status, comparable(theirs[1]))
        return theirs[1], mine[1]


@pytest.fixture
def bao() -> Iterator[Bao]:
    with bao_server_sealed() as server:
        yield Bao(server)


@pytest.fixture
def static_bao() -> Iterator[Bao]:
    seal = f'seal "static" {{\n  current_key_id = "1"\n  current_key = "{"6b" * 32}"\n}}\n'
    with bao_server_sealed(BAO_CONFIG + seal) as server:
        yield Bao(server)


def pairs(responses: tuple[Any, Any], name: str) -> list[tuple[Any, Any]]:
    return list(zip(responses[0][name], responses[1][name], strict=True))


def pair(responses: tuple[Any, Any], name: str) -> tuple[Any, Any]:
    return responses[0][name], responses[1][name]


def both_damaged(shares: tuple[str, str]) -> tuple[str, str]:
    return damaged(shares[0]), damaged(shares[1])


async def test_shamir(bao: Bao) -> None:
    call = Pair(bao, Caveau(Node(InmemStore(), ShamirSeal())))
    init = await _initialize(call)
    bao.token = init[0]["root_token"]
    await _unseal(call, init)
    await _rotate(call)
    keys = await _rekey(call, pairs(init, "keys"))
    key = await _rekey_to_one_share(call, keys)
    await _generate_root(call, key)
    await call("GET", "rekey-recovery-key/init")  # Recovery shares exist only with auto-unseal.
    await call("PUT", "rekey-recovery-key/init", ONE_SHARE)
    await call("PUT", "seal")
    await call("PUT", "unseal", key=(key[0][:-2], key[1][:-2]))
    await call("PUT", "unseal", key=key)
    await call("GET", "seal-status")


ONE_SHARE = {"secret_shares": 1, "secret_threshold": 1}
SharePair = tuple[str, str]
"""A share of OpenBao's key and the corresponding share of Caveau's."""


async def _initialize(call: Pair) -> tuple[Any, Any]:
    await call("GET", "init")
    await call("GET", "seal-status")
    await call("PUT", "unseal", {"key": "00" * 33})
    await call("PUT", "unseal", {"reset": True})
    for invalid in (
        {},
        {"secret_shares": 1},
        {"secret_shares": 2, "secret_threshold": 3},
        {"secret_shares": 2, "secret_threshold": 1},
        {"secret_shares": 300, "secret_threshold": 280},
        {"secret_shares": 3, "secret_threshold": 2, "recovery_shares": 3, "recovery_threshold": 2},
        {"secret_shares": 3, "secret_threshold": 2, "pgp_keys": ["x"]},
        {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": ["x"]},
    ):
        await call("PUT", "init", invalid)
    init = await call("PUT", "init", {"secret_shares": 3, "secret_threshold": 2, "stored_shares": 1})
    await call("PUT", "init", {"secret_shares": 3, "secret_threshold": 2})
    await call("GET", "seal-status")
    return init


async def _unseal(call: Pair, init: tuple[Any, Any]) -> None:
    keys = pairs(init, "keys")
    for key in ("", "zz!!", "aabb", "00" * 64):
        await call("PUT", "unseal", {"key": key})
    await call("PUT", "unseal", key=keys[0])
    await call("PUT", "unseal", key=keys[0])
    await call("PUT", "unseal", {"reset": True}, key=keys[0])
    await call("PUT", "unseal", {"migrate": True}, key=keys[0])
    await call("PUT", "unseal", key=keys[0])
    await call("PUT", "unseal", key=both_damaged(keys[1]))
    await call("PUT", "unseal", {"key": "00" * 32})
    await call("PUT", "unseal", key=keys[0])
    await call("PUT", "unseal", key=keys[2])
    await call("PUT", "unseal", key=pairs(init, "keys_base64")[0])
    await call("PUT", "unseal", key=keys[1])
    await call("PUT", "unseal", {"reset": True})


async def _rotate(call: Pair) -> None:
    """Rotate the barrier's encryption key and the root key."""
    await call("GET", "key-status")
    await call("PUT", "rotate")
    await call("GET", "key-status")
    for config in (
        {},
        {"enabled": False},
        {"max_operations": 5},
        {"interval": 3},
        {"interval": 90061},
        {"interval": 0, "enabled": True, "max_operations": 1_000_000},
    ):
        await call("PUT", "rotate/config", config)
        await call("GET", "rotate/config")
    await call("POST", "rotate/root")


async def _rekey(call: Pair, keys: list[SharePair]) -> list[SharePair]:
    """Rekey with invalid requests, a wrong share and verification, and return the new shares."""
    await call("GET", "rekey/init")
    await call("DELETE", "rekey/init")
    await call("PUT", "rekey/update", {"nonce": "x"}, key=keys[0])
    await call("PUT", "rekey/update")
    await call("GET", "rekey/verify")
    await call("DELETE", "rekey/verify")
    await call("PUT", "rekey/verify", {"nonce": "x"}, key=keys[0])
    await call("GET", "rekey/backup")
    await call("DELETE", "rekey/backup")
    for invalid in (
        {},
        {"secret_shares": 2, "secret_threshold": 3},
        {"secret_shares": 2, "secret_threshold": 2, "pgp_keys": ["x"]},
        {"secret_shares": 1, "secret_threshold": 1, "pgp_keys": ["x"]},
        {"secret_shares": 2, "secret_threshold": 2, "backup": True},
    ):
        await call("PUT", "rekey/init", invalid)
    config = {"secret_shares": 2, "secret_threshold": 2, "require_verification": True}
    nonce = pair(await call("PUT", "rekey/init", config), "nonce")
    await call("PUT", "rekey/init", config)
    await call("GET", "rekey/verify")
    await call("PUT", "rekey/update", key=keys[0])
    await call("PUT", "rekey/update", {"key": "zz"}, nonce=nonce)
    await call("PUT", "rekey/update", {"key": "aabb"}, nonce=nonce)
    await call("PUT", "rekey/update", key=keys[0], nonce=nonce)
    await call("PUT", "rekey/update", key=keys[0], nonce=nonce)
    await call("PUT", "rekey/update", key=both_damaged(keys[1]), nonce=nonce)
    await call("GET", "rekey/init")
    await call("PUT", "rekey/update", key=keys[0], nonce=nonce)
    rekeyed = await call("PUT", "rekey/update", key=keys[1], nonce=nonce)
    new, verification = pairs(rekeyed, "keys"), pair(rekeyed, "verification_nonce")
    await call("GET", "rekey/init")
    await call("PUT", "rekey/update", key=keys[1], nonce=nonce)
    await call("PUT", "rekey/verify", key=new[0], nonce=nonce)
    await call("PUT", "rekey/verify", key=new[0], nonce=verification)
    await call("PUT", "rekey/verify", key=new[0], nonce=verification)
    await call("PUT", "rekey/verify", key=both_damaged(new[1]), nonce=verification)
    verification = pair(await call("DELETE", "rekey/verify"), "nonce")
    await call("PUT", "rekey/verify", key=new[0], nonce=verification)
    await call("PUT", "rekey/verify", key=new[1], nonce=verification)
    await call("GET", "rekey/init")
    return new


async def _rekey_to_one_share(call: Pair, keys: list[SharePair]) -> SharePair:
    """Rekey through the paths that only OpenBao has. A single share is the key itself."""
    await call("GET", "rotate/root/init")
    nonce = pair(await call("POST", "rotate/root/init", ONE_SHARE), "nonce")
    await call("GET", "rotate/root/init")
    await call("POST", "rotate/root/update", key=keys[0], nonce=nonce)
    rekeyed = await call("POST", "rotate/root/update", key=keys[1], nonce=nonce)
    (key,) = pairs(rekeyed, "keys")
    return key


async def _generate_root(call: Pair, key: SharePair) -> None:
    for prefix, method in (("generate-root", "PUT"), ("generate-root-token", "POST")):
        await call("GET", f"{prefix}/attempt")
        started = await call(method, f"{prefix}/attempt")
        nonce = pair(started, "nonce")
        await call(method, f"{prefix}/update", {"nonce": "x"}, key=key)
        await call(method, f"{prefix}/update", {"key": "zz"}, nonce=nonce)
        await call(method, f"{prefix}/update", {"key": "00" * 32}, nonce=nonce)
        done = await call(method, f"{prefix}/update", key=key, nonce=nonce)
        encoded, otp = pair(done, "encoded_token"), pair(started, "otp")
        await call("POST", "decode-token", encoded_token=encoded, otp=otp)
    for invalid in ({"encoded_token": "!!", "otp": "x"}, {"otp": "x"}, {"encoded_token": "QQ", "otp": "abc"}):
        await call("POST", "decode-token", invalid)
    await call("PUT", "generate-root/update", {"nonce": "x"}, key=key)
    await call("PUT", "generate-root/update")
    await call("PUT", "generate-root/attempt", {"otp": "abc"})
    await call("DELETE", "generate-root/attempt")


@pytest.mark.slow
async def test_auto_unseal(static_bao: Bao) -> None:
    bao = static_bao
    call = Pair(bao, Caveau(Node(InmemStore(), FakeAutoSeal())))
    await call("GET", "seal-status")
    await call("PUT", "init", {"secret_shares": 3, "secret_threshold": 2})
    await call("PUT", "init", {"recovery_shares": 2, "recovery_threshold": 1})
    init = await call("PUT", "init", {"recovery_shares": 3, "recovery_threshold": 2})
    bao.token = init[0]["root_token"]
    keys = pairs(init, "recovery_keys")
    await call("GET", "seal-status")
    await call("PUT", "unseal", key=keys[0])
    await call("GET", "rekey-recovery-key/init")
    started = await call("PUT", "rekey-recovery-key/init", {"secret_shares": 2, "secret_threshold": 2})
    nonce = pair(started, "nonce")
    await call("PUT", "rekey-recovery-key/update", key=both_damaged(keys[1]), nonce=nonce)
    await call("PUT", "rekey-recovery-key/update", key=keys[0], nonce=nonce)
    await call("PUT", "rekey-recovery-key/update", key=keys[0], nonce=nonce)
    keys = pairs(await call("PUT", "rekey-recovery-key/update", key=keys[1], nonce=nonce), "keys")
    await call("PUT", "rekey-recovery-key/update", key=keys[1], nonce=nonce)
    started = await call("PUT", "generate-root/attempt")
    nonce = pair(started, "nonce")
    await call("PUT", "generate-root/update", key=both_damaged(keys[1]), nonce=nonce)
    await call("PUT", "generate-root/update", key=keys[0], nonce=nonce)
    await call("PUT", "generate-root/update", key=keys[0], nonce=nonce)
    await call("PUT", "generate-root/update", key=keys[1], nonce=nonce)
    await call("POST", "rotate/root")
    await asyncio.to_thread(wait_until_auto_unseal_stops, bao.server)
    await call("PUT", "seal")
    await call("PUT", "unseal", key=keys[0])
    await call("PUT", "unseal", key=both_damaged(keys[1]))
    await call("PUT", "unseal", key=keys[0])
    await call("PUT", "unseal", key=keys[1])


async def test_our_shares_of_its_key_unseal_openbao(bao: Bao) -> None:
    """Caveau can combine OpenBao's shares, and OpenBao accepts shares that Caveau splits from the result."""
    init = (await bao("PUT", "init", secret_shares=5, secret_threshold=3))[1]
    secret = shamir.combine([bytes.fromhex(key) for key in (init["keys"][i] for i in (4, 0, 2))])
    assert secret == shamir.combine([bytes.fromhex(key) for key in init["keys"]])
    shares = shamir.split(secret, 7, 3)
    assert not {share.hex() for share in shares} & set(init["keys"])
    for share in (shares[6], shares[1], shares[3]):
        status = (await bao("PUT", "unseal", key=share.hex()))[1]
    assert status["sealed"] is False


async def test_pgp(bao: Bao, alice: PgpUser, bob: PgpUser) -> None:
    """Both servers return the same PGP-encrypted values in the same fields."""
    call = Pair(bao, Caveau(Node(InmemStore(), ShamirSeal())))

    def readable(responses: tuple[Any, Any]) -> list[tuple[str, str]]:
        return [
            (person.read(bytes.fromhex(theirs)), person.read(bytes.fromhex(mine)))
            for person, (theirs, mine) in zip((alice, bob), pairs(responses, "keys"), strict=True)
        ]

    keys = {"pgp_keys": [alice.public, bob.public]}
    two = {"secret_shares": 2, "secret_threshold": 2, **keys}
    init = await call("PUT", "init", two | {"root_token_pgp_key": alice.public})
    theirs, mine = (alice.read(base64.b64decode(token)) for token in pair(init, "root_token"))
    assert (theirs[:2], mine[:4]) == ("s.", "hvs.")
    bao.token = theirs
    shares = readable(init)
    for share in shares:
        assert [len(text) for text in share] == [66, 66]
        await call("PUT", "unseal", key=share)

    nonce = pair(await call("PUT", "rekey/init", two | {"backup": True}), "nonce")
    await call("PUT", "rekey/update", key=shares[0], nonce=nonce)
    rekeyed = await call("PUT", "rekey/update", key=shares[1], nonce=nonce)
    backups = await call("GET", "rekey/backup")
    for side in (0, 1):
        assert backups[side]["keys"][bob.fingerprint] == rekeyed[side]["keys"][1:]
    shares = readable(rekeyed)
    await call("DELETE", "rekey/backup")
    await call("GET", "rekey/backup")

    nonce = pair(await call("PUT", "generate-root/attempt", {"pgp_key": alice.public}), "nonce")
    await call("PUT", "generate-root/update", key=shares[0], nonce=nonce)
    done = await call("PUT", "generate-root/update", key=shares[1], nonce=nonce)
    theirs, mine = (alice.read(base64.b64decode(token)) for token in pair(done, "encoded_token"))
    assert (theirs[:2], mine[:4]) == ("s.", "hvs.")

    nonce = pair(await call("POST", "rotate/root/init", two | {"backup": True}), "nonce")
    await call("POST", "rotate/root/update", key=shares[0], nonce=nonce)
    await call("POST", "rotate/root/update", key=shares[1], nonce=nonce)
