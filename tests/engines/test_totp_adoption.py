"""Tests that TOTP keys migrated from Vault and OpenBao generate the same codes."""

from caveau.tests.support.adopting import adopt_mount

KEY = {
    "key": "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", "issuer": "Shop", "account_name": "ann", "period": 30, "algorithm": 0,
    "digits": 8, "skew": 1,
}  # fmt: skip


async def test_codes_are_those_of_rfc_6238(server):
    report = await adopt_mount(server, "totp", {"key/ann": KEY, "key/other": KEY | {"algorithm": 9}})
    assert [item.path for item in report.warnings] == ["totp/keys/other"]
    server.clock.now = 1_111_111_111.0
    assert (await server.call("read", "totp/code/ann")).data["code"] == "14050471"
    assert (await server.call("update", "totp/code/ann", {"code": "14050471"})).data == {"valid": True}
    key = (await server.call("read", "totp/keys/ann")).data
    assert (key["issuer"], key["account_name"], key["algorithm"]) == ("Shop", "ann", "SHA1")
