"""What key share holders can do without a token, and how ``enable_unauthenticated_access`` allows it."""

import asyncio

import pytest
from caveau.common.errors import CaveauError, InvalidRequest, PermissionDenied, Unavailable
from caveau.server.wiring.sealed_api import RoutesWhileSealed
from caveau.tests.server.harness import Server
from caveau.tests.server.overhttp import serving

BY_SHARES = [
    (holder.by_shares, holder.op, f"sys/{holder.template}") for holder in RoutesWhileSealed.routes if holder.by_shares
]
NEW_SHARE = {"secret_shares": 1, "secret_threshold": 1}
OPERATOR = 'path "sys/*" { capabilities = ["create", "read", "update", "delete"] }'


async def started(*unauthenticated: str) -> Server:
    return await Server(enable_unauthenticated_access=unauthenticated).start()


@pytest.fixture
async def closed():
    server = await Server().start()
    yield server
    await server.core.stop()


@pytest.mark.advisory("HCSEC-2026-08", "CVE-2026-5807")
@pytest.mark.parametrize(("setting", "opened"), [
    (("rekey", "generate-root"), {"rekey", "generate-root"}), ((), set()), (("rekey",), {"rekey"}),
    (("generate-root",), {"generate-root"}),
])  # fmt: skip
async def test_only_what_is_configured_needs_no_token(setting, opened):
    server = await Server(enable_unauthenticated_access=setting).start()
    assert {operation for operation, _, _ in BY_SHARES} == {"rekey", "generate-root"}
    for operation, op, path in BY_SHARES:
        for token in ("", "hvs.unknown"):
            denial = None
            try:
                await server.call(op, path, token=token)
            except CaveauError as error:  # The request has no parameters, so other errors are expected.
                denial = error if isinstance(error, PermissionDenied) else None
            assert (denial is None) == (operation in opened)
            if denial is not None:
                assert str(denial) == "permission denied"
                assert f'add "{operation}" to enable_unauthenticated_access' in denial.hint
    await server.core.stop()


@pytest.mark.parametrize("path", ["sys/seal", "sys/generate-root/attempt"])
async def test_a_request_that_arrives_during_the_unseal_needs_a_token(closed, path):
    await closed.seal()
    await closed.call("update", "sys/seal", token="")  # Already sealed, so this does nothing.
    outcomes = await closed.unseal_during(lambda: closed.call("update", path, token=""))
    assert all(isinstance(outcome, Unavailable | PermissionDenied) for outcome in outcomes)
    assert not (await closed.call("read", "sys/generate-root/attempt")).data["started"]


async def test_the_policies_of_a_token_decide(closed):
    await closed.policy("operator", OPERATOR)
    operator, other = await closed.token(["operator"]), await closed.token(["default"])
    nonce = (await closed.call("update", "sys/generate-root/attempt", token=operator)).data["nonce"]
    share = {"key": closed.keys[0], "nonce": nonce}
    with pytest.raises(PermissionDenied):
        await closed.call("update", "sys/generate-root/update", share, token=other)
    assert (await closed.call("update", "sys/generate-root/update", share, token=operator)).data["complete"]


async def test_who_can_and_explain_reflect_the_token_requirement(closed):
    await closed.policy("operator", OPERATOR)
    await closed.token(["operator"], no_default_policy=True)
    params = {"path": "sys/generate-root/attempt", "operation": "update"}
    response = await closed.call("read", "sys/internal/acl/who-can", params)
    assert sorted(holder["policies"] for holder in response.data["holders"]) == [["operator"], ["root"]]
    other = await closed.token(["default"])
    assert not (await closed.call("update", "sys/internal/acl/explain", params | {"token": other})).data["allowed"]


async def test_requests_that_need_a_token_are_in_the_audit_log(closed, tmp_path):
    log = tmp_path / "audit.log"
    await closed.call("update", "sys/audit/file", {"type": "file", "options": {"file_path": str(log)}})
    with pytest.raises(PermissionDenied):
        await closed.call("read", "sys/rekey/init", token="")
    assert '"path":"sys/rekey/init"' in await asyncio.to_thread(log.read_text)


@pytest.mark.advisory("HCSEC-2025-11", "CVE-2025-4656", "CVE-2025-52894")
async def test_without_a_token_the_nonce_cancels_a_rekey_operation():
    server = await started("rekey")
    async with serving(server) as http:

        async def begin() -> str:
            return (await http.request("PUT", "/v1/sys/rekey/init", NEW_SHARE, token="")).json["nonce"]

        nonce = await begin()
        for body in (None, {}, {"nonce": ""}, {"nonce": "x"}):
            response = await http.request("DELETE", "/v1/sys/rekey/init", body, token="")
            assert (response.status, "nonce" in response.errors[0]) == (400, True)
        assert (await http.request("DELETE", "/v1/sys/rekey/init", {"nonce": nonce}, token="")).status == 204
        nonce = await begin()  # The previous operation was cancelled.
        assert (await http.request("DELETE", f"/v1/sys/rekey/init?nonce={nonce}", token="")).status == 204

        await begin()
        assert (await http.request("DELETE", "/v1/sys/rekey/init")).status == 204  # with a token
        await begin()
        server.clock.advance(599)
        assert (await http.request("DELETE", "/v1/sys/rekey/init", token="")).status == 400
        server.clock.advance(1)  # The operation now counts as abandoned.
        assert (await http.request("DELETE", "/v1/sys/rekey/init", token="")).status == 204
        # No operation is in progress.
        assert (await http.request("DELETE", "/v1/sys/rekey/init", token="")).status == 204
    await server.core.stop()


@pytest.mark.advisory("HCSEC-2025-11", "CVE-2025-4656", "CVE-2025-52894")
async def test_by_default_only_a_token_cancels_a_rekey(server):
    nonce = (await server.call("update", "sys/rekey/init", NEW_SHARE)).data["nonce"]
    with pytest.raises(PermissionDenied):
        await server.call("delete", "sys/rekey/init", {"nonce": nonce}, token="")
    with pytest.raises(InvalidRequest, match="incorrect nonce"):
        await server.call("delete", "sys/rekey/init", {"nonce": "that of another operation"})
    await server.call("delete", "sys/rekey/init")
    assert not (await server.call("read", "sys/rekey/init")).data["started"]
