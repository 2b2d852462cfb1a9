import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.tests.engines.pki.acme.client import b64

ACCOUNTS = "acme/mgmt/account/keyid"


async def _account_path(acme):
    [account_id] = (await acme("list", ACCOUNTS)).data["keys"]
    return f"{ACCOUNTS}/{account_id}"


async def test_accounts_are_shown_with_their_orders(acme, prove):
    with pytest.raises(NotFound):
        await acme("list", ACCOUNTS)
    client = await acme.client()
    await client.register(contact=["mailto:ann@example.com"])
    order = await client.order("a.example")
    account = (await acme("read", await _account_path(acme))).data
    [listed] = account.pop("orders")
    assert account == {
        "contacts": ["mailto:ann@example.com"],
        "created_time": "2025-06-15T15:06:40Z",
        "directory": "acme/",
        "eab": {},
        "key_id": client.kid.rpartition("/")[2],
        "revoked_time": "",
        "status": "valid",
    }
    assert (listed["status"], listed["identifiers"], listed["cert_expiry"]) == ("pending", ["a.example"], "")
    assert order.headers["Location"].endswith(listed["order_id"])


async def test_a_revoked_account_gets_no_certificates_until_it_is_valid_again(acme, prove):
    client = await acme.account()
    order = await client.order("a.example")
    await prove(client, order)
    path = await _account_path(acme)
    acme.clock.advance(5)
    for _ in range(2):
        assert (await acme("update", path, status="revoked")).data["revoked_time"] == "2025-06-15T15:06:45Z"
        acme.clock.advance(5)
    for url in (order.json["finalize"], client.kid):
        assert (await client.post(url, {"csr": b64(b"")})).problem == "unauthorized"
    kid = client.kid
    assert (await client.register()).status == 401
    account = (await acme("update", path, status="valid")).data
    assert (account["status"], account["revoked_time"]) == ("valid", "")
    client.kid = kid
    assert (await client.order("b.example")).status == 201


async def test_invalid_status_changes_are_rejected(acme):
    client = await acme.account()
    path = await _account_path(acme)
    for status in ("", "deactivated", "x"):
        with pytest.raises(InvalidRequest, match="invalid status"):
            await acme("update", path, status=status)
    await client.post(client.kid, {"status": "deactivated"})
    with pytest.raises(InvalidRequest, match="the account was deactivated by its ACME client"):
        await acme("update", path, status="valid")
    for op in ("read", "update"):
        with pytest.raises(NotFound):
            await acme(op, f"{ACCOUNTS}/other", {} if op == "read" else {"status": "revoked"})
