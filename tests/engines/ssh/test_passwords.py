"""Tests for one-time passwords, which are valid once, for one user on one host."""

import asyncio

import pytest
from caveau.common.errors import InvalidRequest, NotFound
from caveau.framework.messages import Lease, Request
from caveau.storage.transactions.prefix import PrefixView

ROLE = {"key_type": "otp", "default_user": "ann", "allowed_users": "bob", "cidr_list": "10.0.0.0/8",
        "exclude_cidr_list": "10.1.0.0/16", "port": 2222}  # fmt: skip


@pytest.fixture
async def otp(ssh):
    await ssh("update", "roles/o", ROLE)
    return ssh


async def test_a_password_is_accepted_once(otp):
    creds = (await otp("update", "creds/o", ip="10.0.0.1")).data
    assert creds == {"ip": "10.0.0.1", "username": "ann", "port": 2222, "key_type": "otp", "key": creds["key"]}
    assert creds["key"] not in str(await otp.keys())
    results = await asyncio.gather(
        *(otp("update", "verify", otp=creds["key"]) for _ in range(5)), return_exceptions=True
    )
    assert [result.data for result in results if not isinstance(result, Exception)] == [
        {"ip": "10.0.0.1", "username": "ann", "role_name": "o"}
    ]


async def test_ipv4_mapped_address_is_normalized(otp):
    creds = (await otp("update", "creds/o", ip="::ffff:10.0.0.1")).data
    assert (await otp("update", "verify", otp=creds["key"])).data["ip"] == creds["ip"] == "10.0.0.1"


async def test_port_0_means_22(ssh):
    await ssh("update", "roles/o", ROLE, port=0)
    assert (await ssh("update", "creds/o", ip="10.0.0.1")).data["port"] == 22


async def test_password_is_revoked_with_its_lease(otp):
    creds = (await otp("update", "creds/o", ip="10.0.0.1", username="bob")).data
    [name] = [key for key in await otp.keys() if key.startswith("otp/")]
    lease = Lease("otp", internal={"name": name})
    await otp.store.run(lambda txn: otp.engine.revoke(Request("revoke", "", PrefixView(txn, "m/")), lease))
    with pytest.raises(InvalidRequest, match="OTP not found"):
        await otp("update", "verify", otp=creds["key"])


@pytest.mark.parametrize(("wanted", "problem"), [
    ({}, "Missing ip"), ({"ip": "x"}, "Invalid IP"), ({"ip": "11.0.0.1"}, "does not belong"),
    ({"ip": "10.1.0.1"}, "does not belong"), ({"ip": "10.0.0.1", "username": "root"}, "allowed users"),
])  # fmt: skip
async def test_requests_outside_the_role_are_rejected(otp, wanted, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await otp("update", "creds/o", wanted)


async def test_a_role_can_be_for_any_machine(otp):
    assert (await otp("update", "lookup", ip="11.0.0.1")).data == {"roles": []}
    await otp("update", "config/zeroaddress", roles="o")
    assert (await otp("update", "lookup", ip="11.0.0.1")).data == {"roles": ["o"]}
    assert (await otp("update", "lookup", ip="10.1.0.1")).data == {"roles": []}
    await otp("update", "creds/o", ip="11.0.0.1")
    await otp("delete", "roles/o")
    assert (await otp("read", "config/zeroaddress")).data == {"roles": []}
    await otp("delete", "config/zeroaddress")
    with pytest.raises(NotFound):
        await otp("read", "config/zeroaddress")


async def test_a_role_for_certificates_issues_no_passwords(otp):
    await otp.role(allowed_users="*")
    with pytest.raises(InvalidRequest, match="use sign/r"):
        await otp("update", "creds/r", ip="10.0.0.1", username="ann")


async def test_accidentally_empty_cidr_list_is_rejected(ssh):
    with pytest.raises(InvalidRequest, match="exclude_cidr_list has only empty items"):
        await ssh("update", "roles/r", ROLE, exclude_cidr_list=",")
