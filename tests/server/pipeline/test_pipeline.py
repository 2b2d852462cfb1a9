"""The request pipeline (authentication, routing, ACL check, engine, commit), including concurrent requests."""

import asyncio

import orjson
import pytest
from caveau.common.errors import (
    CaveauError,
    InvalidRequest,
    NotFound,
    PermissionDenied,
    Sealed,
    Unavailable,
    UnsupportedOperation,
    UnsupportedPath,
)
from caveau.framework import Engine, NoParams, read
from caveau.server.access.requests.request import LogicalRequest
from caveau.storage.inmem import InmemStore
from caveau.tests.server.harness import Server, SlowStore


async def outcome(server: Server, op: str, path: str, data=None, token=None, **request_fields) -> tuple[int, str]:
    """Return the status and error message of a request, or ``(200, "")`` if it succeeds."""
    try:
        await server.call(op, path, data, token, **request_fields)
    except CaveauError as error:
        return error.status, str(error)
    return 200, ""


@pytest.fixture
async def slow():
    """A server whose store yields to the event loop on every access."""
    instance = await Server(SlowStore()).start(("kv-v1", "kv-v2"))
    yield instance
    await instance.core.stop()


INVALID_TOKEN_MESSAGE = "2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n"

# Authorization

CAPABILITIES = {
    "read": "read", "create": "update", "update": "update", "delete": "delete", "list": "list", "patch": "patch",
}  # fmt: skip


@pytest.mark.parametrize("granted", CAPABILITIES)
async def test_each_operation_needs_its_own_capability(server, granted):
    await server.policy("p", f'path "kv-v2/*" {{ capabilities = ["{granted}"] }}')
    token = await server.token(["p"])
    await server.call("update", "kv-v2/data/old", {"data": {"x": 1}})
    requests = {
        "read": ("read", "kv-v2/data/old"),
        "create": ("update", "kv-v2/data/new"),
        "update": ("update", "kv-v2/data/old"),
        "patch": ("patch", "kv-v2/data/old"),
        "list": ("list", "kv-v2/metadata"),
        "delete": ("delete", "kv-v2/data/old"),
    }
    for needed, (op, path) in requests.items():
        status, _ = await outcome(server, op, path, {"data": {"y": 2}} if op in ("update", "patch") else None, token)
        assert status == (200 if needed == granted else 403), needed


@pytest.mark.parametrize("mount", ["kv-v1/", "kv-v2/data/", "cubbyhole/"])
async def test_a_write_is_a_create_only_if_nothing_exists_there(server, mount):
    body = {"data": {"x": 1}}
    await server.policy("creator", f'path "{mount}*" {{ capabilities = ["create"] }}')
    await server.policy("updater", f'path "{mount}*" {{ capabilities = ["update"] }}')
    creator = await server.token(["creator"], no_default_policy=True)
    updater = await server.token(["updater"], no_default_policy=True)
    assert (await outcome(server, "update", f"{mount}a", body, updater))[0] == 403
    assert (await outcome(server, "update", f"{mount}a", body, creator))[0] == 200
    assert (await outcome(server, "update", f"{mount}a", body, creator))[0] == 403
    assert (await outcome(server, "update", f"{mount}a", body, updater))[0] == (403 if "cubby" in mount else 200)


async def test_sudo_paths_need_sudo(server):
    await server.policy("all", 'path "*" { capabilities = ["create", "read", "update", "delete", "list"] }')
    await server.policy("sudo", 'path "sys/*" { capabilities = ["read", "update", "delete", "list", "sudo"] }')
    weak, strong = await server.token(["all"]), await server.token(["all", "sudo"])
    assert (await outcome(server, "list", "auth/token/accessors", token=weak))[0] == 403
    assert (await outcome(server, "update", "sys/seal", token=weak))[0] == 403
    assert not server.core.sealed
    assert (await outcome(server, "update", "sys/rotate", token=weak))[0] == 403
    assert (await outcome(server, "update", "sys/rotate", token=strong))[0] == 200


async def test_a_denial_does_not_reveal_whether_something_exists(server):
    """An unauthorized caller gets the same response whether or not the mount and path exist or the body is valid."""
    await server.call("update", "kv-v1/there", {"x": 1})
    await server.call("update", "kv-v2/data/there", {"data": {"x": 1}})
    weak = await server.token(["default"])
    for token, message in ((weak, "1 error occurred:\n\t* permission denied\n\n"), ("", "permission denied"),
                        ("garbage", INVALID_TOKEN_MESSAGE)):  # fmt: skip
        for op, path, body in (
            ("read", "kv-v1/there", None), ("read", "kv-v1/absent", None), ("read", "kv-v2/data/there", None),
            ("read", "kv-v2/data/absent", None), ("read", "kv-v2/no-such-path", None), ("list", "kv-v1/", None),
            ("read", "nothing/mounted/here", None), ("update", "kv-v1/there", {"x": 2}), ("update", "kv-v1/absent", {}),
            ("update", "kv-v2/data/there", {"options": {"cas": 7}, "data": {}}), ("delete", "kv-v1/absent", None),
            ("update", "kv-v2/config", {"max_versions": 3}), ("read", "sys/mounts/no-such-mount", None),
            ("update", "kv-v2/data/there", {"data": "no map"}), ("update", "kv-v2/data/absent", {"data": 1}),
            ("update", "auth/token/roles/x", {"orphan": "x"}), ("update", "auth/token/create", {"num_uses": "x"}),
            ("read", "auth/none/x", None), ("header", "kv-v1/there", None), ("scan", "kv-v1/", None),
        ):  # fmt: skip
            assert await outcome(server, op, path, body, token) == (403, message), (op, path)
    assert (await server.call("read", "kv-v2/data/there")).data["metadata"]["version"] == 1


async def test_authorized_callers_get_specific_errors(server):
    for op, path, error in (
        ("read", "nothing/mounted/here", UnsupportedPath), ("read", "kv-v1/absent", NotFound),
        ("read", "auth/token/none", UnsupportedPath), ("delete", "sys/seal-status", UnsupportedOperation),
        ("header", "kv-v1/x", UnsupportedOperation), ("update", "kv-v1/x/", InvalidRequest),
    ):  # fmt: skip
        with pytest.raises(error):
            await server.call(op, path)


async def test_public_paths_ignore_invalid_tokens(server):
    expired = await server.token(["default"], ttl="1h")
    spent = await server.token(["default"], num_uses=1)
    await server.call("read", "auth/token/lookup-self", token=spent)
    cidr_bound = await server.token(["default"], at=await _create_cidr_bound_role(server))
    server.clock.advance(7200)
    for token in ("", "garbage", "hvb.garbage", "hvs." + "x" * 24, "\udcff", expired, spent, cidr_bound):
        for path in ("sys/health", "sys/seal-status"):
            assert (await server.call("read", path, token=token)).data
        if token:
            with pytest.raises(PermissionDenied):
                await server.call("read", "sys/internal/ui/mounts", token=token)


async def test_vaults_agent_learns_that_it_must_log_in_again(server):
    """Vault Agent looks for the words "invalid token". They are omitted if only the address is wrong, because a new
    token would not help.
    """
    revoked, spent = await server.token(["default"]), await server.token(["default"], num_uses=1)
    await server.call("update", "auth/token/revoke", {"token": revoked})
    await server.call("read", "auth/token/lookup-self", token=spent)
    cidr_bound = await server.token(["default"], at=await _create_cidr_bound_role(server))
    for token, message in (
        (revoked, INVALID_TOKEN_MESSAGE),
        (spent, INVALID_TOKEN_MESSAGE),
        (cidr_bound, "permission denied"),
    ):
        for path in ("auth/token/lookup-self", "kv-v1/x", "no/such/path", "sys/internal/ui/mounts"):
            assert await outcome(server, "read", path, token=token) == (403, message), path


async def _create_cidr_bound_role(server: Server) -> str:
    """Create a role that is bound to a CIDR other than the client's, and return its token creation path."""
    await server.call("update", "auth/token/roles/far", {"token_bound_cidrs": "10.0.0.0/8"})
    return "auth/token/create/far"


async def test_unauthenticated_paths_do_not_consume_a_token_use(server):
    token = await server.token(["default"], num_uses=1)
    for _ in range(3):
        await server.call("read", "sys/seal-status", token=token)
    await server.call("read", "auth/token/lookup-self", token=token)


async def test_changing_or_deleting_a_policy_affects_tokens_immediately(server):
    await server.policy("p", 'path "kv-v1/*" { capabilities = ["create", "read"] }')
    token = await server.token(["p"])
    await server.call("update", "kv-v1/x", {"a": 1}, token)
    await server.policy("p", 'path "kv-v1/*" { capabilities = ["create"] }')
    with pytest.raises(PermissionDenied):
        await server.call("read", "kv-v1/x", token=token)
    await server.call("delete", "sys/policies/acl/p")
    with pytest.raises(PermissionDenied):
        await server.call("update", "kv-v1/y", {"a": 1}, token)


@pytest.mark.parametrize("limit", ["x", "0x10", "1.5", "", "-1", "99", ["1", "2"], " 9 ", "9" * 5000])
@pytest.mark.parametrize("path", ["kv-v2/metadata", "kv-v1"])
async def test_no_limit_value_bypasses_the_pagination_limit(server, path, limit):
    await server.policy("p", 'path "kv-v*" { capabilities = ["list"] pagination_limit = 3 }')
    token = await server.token(["p"])
    for i in range(20):
        await server.call("update", f"kv-v2/data/{i}", {"data": {}})
    try:
        response = await server.call("list", path, {"limit": limit}, token)
    except CaveauError as error:
        assert error.status < 500  # noqa: PT017
    else:
        assert len(response.data["keys"]) <= 3


# Concurrency


async def test_concurrent_patches_lose_nothing(slow):
    """A request is retried until it commits without a conflict."""
    await slow.call("update", "kv-v2/data/n", {"data": {"start": 0}})
    await asyncio.gather(*(slow.call("patch", "kv-v2/data/n", {"data": {f"k{i}": i}}) for i in range(40)))
    read = await slow.call("read", "kv-v2/data/n")
    assert read.data["metadata"]["version"] == 41
    assert orjson.loads(_secret_json(read)) == {"start": 0} | {f"k{i}": i for i in range(40)}


def _secret_json(response) -> bytes:
    return orjson.dumps(response.data["data"])


async def test_a_counter_by_check_and_set_counts_every_success(slow):
    await slow.call("update", "kv-v2/data/n", {"data": {"count": 0}})

    async def increment() -> None:
        while True:
            read = await slow.call("read", "kv-v2/data/n")
            count, version = int(_secret_json(read).split(b":")[1][:-1]), read.data["metadata"]["version"]
            body = {"data": {"count": count + 1}, "options": {"cas": version}}
            if (await outcome(slow, "update", "kv-v2/data/n", body))[0] == 200:
                return

    await asyncio.gather(*(increment() for _ in range(100)))
    assert _secret_json(await slow.call("read", "kv-v2/data/n")) == b'{"count":100}'


async def test_only_one_concurrent_write_with_cas_zero_succeeds(slow):
    body = {"data": {"x": 1}, "options": {"cas": 0}}
    results = await asyncio.gather(*(outcome(slow, "update", "kv-v2/data/new", body) for _ in range(20)))
    assert sorted(status for status, _ in results) == [200] + [400] * 19


class GatedStore(InmemStore):
    """Reads of keys that end in ``/gate`` wait until the gate is opened."""

    def __init__(self) -> None:
        super().__init__()
        self.reached, self.opened = asyncio.Event(), asyncio.Event()

    async def get(self, key: str) -> bytes | None:
        if key.endswith("/gate"):
            self.reached.set()
            await self.opened.wait()
        return await super().get(key)


@pytest.fixture
async def gated():
    """A server that blocks requests for ``kv-v1/gate`` after authentication, until ``store.opened`` is set."""
    instance = await Server(GatedStore()).start(("kv-v1",))
    await instance.policy("p", 'path "kv-v1/*" { capabilities = ["create", "update"] }')
    yield instance
    await instance.core.stop()


@pytest.mark.parametrize("fields", [{}, {"num_uses": 5}, {"num_uses": 1}])
async def test_nothing_is_written_by_a_token_that_was_revoked_meanwhile(gated, fields):
    token = await gated.token(["p"], **fields)
    accessor = (await gated.lookup(token))["accessor"]
    write = asyncio.create_task(gated.call("update", "kv-v1/gate", {"a": 1}, token))
    await gated.store.reached.wait()
    # The token is used up and can no longer be looked up, so revoke it by its storage key.
    if fields.get("num_uses") == 1:
        await gated.tenant.store.run(lambda txn: gated.tenant.tokens.trees.revoke(txn, gated.tenant.tokens.hash(token)))
    else:
        await gated.call("update", "auth/token/revoke-accessor", {"accessor": accessor})
    gated.store.opened.set()
    with pytest.raises(PermissionDenied):
        await write
    with pytest.raises(NotFound):
        await gated.call("read", "kv-v1/gate")


async def test_the_last_use_of_a_token_does_not_abort_its_in_flight_requests(gated):
    token = await gated.token(["p"], num_uses=2)
    first = asyncio.create_task(gated.call("update", "kv-v1/gate", {"a": 1}, token))
    await gated.store.reached.wait()
    await gated.call("update", "kv-v1/other", {"a": 1}, token)
    assert not await gated.alive(token)
    gated.store.opened.set()
    await first
    assert (await gated.call("read", "kv-v1/gate")).data
    assert len(await gated.keys_stored("namespaces/root/sys/token/id/")) == 1


async def test_the_last_use_gets_its_response_even_if_sealing_prevents_token_deletion(gated):
    await gated.call("update", "kv-v1/a", {"a": 1})
    await gated.policy("p", 'path "kv-v1/*" { capabilities = ["read"] }')
    token = await gated.token(["p"], num_uses=1)
    read = asyncio.create_task(gated.call("read", "kv-v1/gate", token=token))
    await gated.store.reached.wait()
    await gated.seal()
    gated.store.opened.set()
    with pytest.raises(NotFound):
        await read
    await gated.unseal()
    assert not await gated.alive(token)


async def test_a_wrapped_response_can_be_unwrapped_only_once(slow):
    """The wrapping token is used concurrently as the client token and in the bodies of other requests."""
    for delay in range(12):
        wrapped = await slow.call("update", "sys/wrapping/wrap", {"x": 1}, wrap_ttl=60.0)
        token = wrapped.wrap_info.token

        async def unwrap(wait: int, data, by, slow=slow):
            for _ in range(wait):
                await asyncio.sleep(0)
            return await outcome(slow, "update", "sys/wrapping/unwrap", data, by)

        results = await asyncio.gather(
            unwrap(0, {}, token), unwrap(delay, {"token": token}, None), unwrap(delay // 2, {"token": token}, None)
        )
        assert [status for status, _ in results].count(200) == 1, (delay, results)
        assert all(status in (200, 400, 403) for status, _ in results)


async def test_a_wrapped_response_contains_no_data(server):
    await server.call("update", "kv-v1/x", {"secret": "told-to-nobody"})
    response = await server.call("read", "kv-v1/x", wrap_ttl=60.0)
    assert response.data is None
    assert response.wrap_info.creation_path == "kv-v1/x"
    token = response.wrap_info.token
    opened = await server.call("update", "sys/wrapping/unwrap", token=token)
    assert opened.data["data"] == {"secret": "told-to-nobody"}
    assert not await server.alive(token)


# Sealing


async def test_in_flight_requests_complete_or_return_503_when_the_server_seals(slow):
    """Sealing at any moment causes no internal errors and no partial writes."""
    requests = [
        ("update", "kv-v2/data/x", {"data": {"a": 1}}), ("read", "kv-v2/data/old", None), ("list", "kv-v1", None),
        ("update", "auth/token/create", {"policies": ["default"]}), ("update", "cubbyhole/a", {"x": 1}),
        ("update", "sys/policies/acl/p", {"policy": ""}), ("update", "sys/mounts/more", {"type": "kv"}),
        ("delete", "sys/mounts/more", None), ("read", "no/such/path", None), ("read", "sys/mounts", None),
        ("update", "auth/token/tidy", None),
    ]  # fmt: skip
    await slow.call("update", "kv-v2/data/old", {"data": {"a": 1}})
    for delay in range(40):
        limited = await slow.token(["root"], num_uses=len(requests), ttl="1h")
        victim = await slow.token(["default"])
        await slow.call("update", "cubbyhole/x", {"a": 1}, victim)
        calls = [outcome(slow, op, path, data, token) for op, path, data in requests for token in (None, limited)]
        calls += [
            outcome(slow, "update", "auth/token/revoke", {"token": victim}),
            outcome(slow, "read", "sys/mounts", wrap_ttl=60.0),
            outcome(slow, "update", "auth/token/revoke-self", token=await slow.token(["default"])),
        ]

        async def seal(delay=delay):
            for _ in range(delay):
                await asyncio.sleep(0)
            await slow.seal()

        *results, _ = await asyncio.gather(*calls, seal())
        assert not [(status, text) for status, text in results if status >= 500 and status != 503], delay
        assert await outcome(slow, "read", "sys/mounts") == (503, "Vault is sealed")
        await slow.unseal()
        plain = await slow.plain()
        tokens = {key.rpartition("/")[2] for key in plain if "/sys/token/id/" in key}
        cubbyhole = slow.tenant.router.get("cubbyhole/").prefix
        assert {key.removeprefix(cubbyhole).partition("/")[0] for key in plain if key.startswith(cubbyhole)} <= tokens
        for key in plain:
            if "/sys/token/parent/" in key:
                assert key.rpartition("/")[2] in tokens
            if "/sys/expire/" in key:
                assert key.rpartition("token.")[2] in tokens
        await outcome(slow, "delete", "sys/mounts/more")


class BlockingEngine(Engine):
    """Blocks a request until sealing cancels or fails it, depending on the mount point."""

    @read("wait")
    async def wait(self, req, p: NoParams):
        """Block until the engine is cleaned up."""
        self.waiting = asyncio.get_running_loop().create_future()
        await self.waiting

    async def cleanup(self):
        if self.context.mount_point == "cancels/":
            self.waiting.cancel()
        else:
            self.waiting.set_exception(RuntimeError("the connection was closed"))


async def test_a_request_that_fails_because_the_server_is_sealed(server):
    server.core.core_engines["interrupted"] = BlockingEngine
    requests = []
    for mount in ("cancels", "fails"):
        await server.call("update", f"sys/mounts/{mount}", {"type": "interrupted"})
        requests.append(asyncio.create_task(outcome(server, "read", f"{mount}/wait")))
        for _ in range(10):  # Let the request reach its wait.
            await asyncio.sleep(0)
    await server.seal()
    assert await asyncio.gather(*requests) == [(503, "Vault is sealed")] * 2


async def test_a_request_that_outlives_sealing_and_unsealing_changes_nothing(gated):
    """The data that it read may be stale, and the unsealed server would not see its writes."""
    gated.store.opened.set()
    await gated.call("update", "kv-v1/gate", {"old": 1})
    gated.store.opened.clear()
    await gated.seal()
    await gated.unseal()
    gated.store.reached.clear()
    late = asyncio.create_task(outcome(gated, "update", "kv-v1/gate", {"late": 1}))
    await gated.store.reached.wait()
    await gated.seal()
    await gated.unseal()
    gated.store.opened.set()
    assert (await late)[0] == 503
    assert orjson.dumps((await gated.call("read", "kv-v1/gate")).data) == b'{"old":1}'


async def test_a_sealed_server_rejects_all_requests_in_the_same_way(server):
    token = await server.token(["default"])
    await server.seal()
    for op, path, by in (("read", "kv-v1/x", token), ("read", "none", ""), ("update", "auth/token/create", server.root),
                         ("read", "sys/mounts", "garbage"), ("list", "kv-v1", server.root)):  # fmt: skip
        with pytest.raises(Sealed):
            await server.call(op, path, token=by)
    assert (await server.call("read", "sys/seal-status", token="")).data["sealed"]


async def test_a_spent_token_stays_spent_when_sealing_kept_it_from_being_removed(server):
    """The last use was recorded, but the barrier was sealed before the token could be deleted."""
    token = await server.token(["default"], num_uses=1)
    key = server.tenant.tokens.hash(token)
    await server.tenant.store.run(lambda txn: server.tenant.tokens.use(txn, key))
    await server.seal()
    await server.unseal()
    assert not await server.alive(token)
    with pytest.raises(PermissionDenied):
        await server.call("read", "auth/token/lookup-self", token=token)


async def test_a_request_that_always_conflicts_gives_up(slow):
    """If every attempt conflicts with another write, the request returns 503 and stores nothing."""

    async def write_concurrently(other):
        other.put("a", b"x")

    async def always_conflict(txn):
        await txn.get("a")
        await slow.tenant.store.run(write_concurrently)
        txn.put("b", b"y")

    with pytest.raises(Unavailable):
        await slow.tenant.store.run(always_conflict)
    assert await slow.tenant.store.get("b") is None


async def test_a_large_body_is_accepted_on_a_path_whose_trailing_slash_is_trimmed(server):
    await server.call("update", "sys/mounts/kv-v2/tune", {"trim_request_trailing_slashes": True})
    await server.policy("p", 'path "kv-v2/data/app" { capabilities = ["create", "update"] }')
    request = LogicalRequest("id", "update", "kv-v2/data/app/", token=await server.token(["p"]))
    assert await server.core.pipeline.check_sender(request)
    await server.call("update", "kv-v2/data/app/", {"data": {"a": "b"}}, request.token)
