"""Tests for the TOTP engine: generating codes, and validating each code at most once."""

import asyncio
import base64
import contextlib

import pytest
from caveau.common.errors import InvalidRequest, NotFound, UnsupportedPath
from caveau.engines.totp import TotpKeys
from caveau.framework.totp import Totp, parse_url

SECRET = base64.b32encode(b"12345678901234567890").decode()
GENERATED = {"generate": True, "issuer": "Shop", "account_name": "ann"}

EXPORT = "otpauth-migration://offline?data=Ch0KCmhlbGxvIHdvcmwSA2FubhoEU2hvcCABKA"


@pytest.fixture
def totp(mount):
    return mount(TotpKeys)


@pytest.mark.parametrize(("now", "algorithm", "length", "code"), [
    (59, "SHA1", 20, "94287082"), (1111111109, "SHA256", 32, "68084774"), (20000000000, "SHA512", 64, "47863826"),
])  # fmt: skip
async def test_codes_are_those_of_rfc_6238(totp, now, algorithm, length, code):
    totp.clock.now = now
    key = base64.b32encode((b"1234567890" * 7)[:length]).decode()
    await totp("update", "keys/a", key=key, digits=8, algorithm=algorithm)
    assert (await totp("read", "code/a")).data == {
        "code": code, "generated": now, "expire_time": now // 30 * 30 + 30, "period": "30s"
    }  # fmt: skip
    assert (await totp("update", "code/a", code=code)).data == {"valid": True}


async def test_url_of_a_generated_key_yields_the_same_codes(totp):
    created = (await totp("update", "keys/a", GENERATED)).data
    assert base64.b64decode(created["barcode"]).startswith(b"\x89PNG")
    app = Totp(parse_url(created["url"])["secret"])
    assert (await totp("read", "code/a")).data["code"] == app.code(app.counter(totp.clock.now))
    await totp("update", "keys/copy", url=created["url"])
    assert (await totp("read", "code/copy")).data == (await totp("read", "code/a")).data
    expected = {"issuer": "Shop", "account_name": "ann", "period": 30, "digits": 6, "algorithm": "SHA1"}
    assert (await totp("read", "keys/a")).data == (await totp("read", "keys/copy")).data == expected


async def test_generated_key_is_exported_only_as_requested(totp):
    assert (await totp("update", "keys/a", GENERATED, exported=False)).status == 204
    assert (await totp("update", "keys/a", GENERATED, qr_size=0)).data.keys() == {"url"}
    assert (await totp("update", "keys/a", GENERATED)).data.keys() == {"url", "barcode"}


async def test_url_overrides_parameters(totp):
    url = f"otpauth://totp/Shop%20A:ann%40b?secret={SECRET}&digits=8&period=60"
    await totp("update", "keys/a", url=url, issuer="x", account_name="y", digits=6, period=90, algorithm="SHA256")
    assert (await totp("read", "keys/a")).data == {
        "issuer": "Shop A", "account_name": "ann@b", "digits": 8, "period": 60, "algorithm": "SHA256"
    }  # fmt: skip


@pytest.mark.advisory("HCSEC-2025-17", "CVE-2025-6014", "CVE-2025-55000")
async def test_a_code_is_accepted_once(totp):
    await totp("update", "keys/a", key=SECRET)
    code = (await totp("read", "code/a")).data["code"]
    results = await asyncio.gather(*(totp("update", "code/a", code=code) for _ in range(5)), return_exceptions=True)
    assert sum(not isinstance(result, Exception) for result in results) == 1
    await totp.remount(TotpKeys)
    await totp("update", "keys/a", key=SECRET)
    totp.clock.advance(30)  # it would still be valid
    with pytest.raises(InvalidRequest, match="code already used"):
        await totp("update", "code/a", code=code)
    totp.clock.advance(30)
    for old in (code, "1"):
        assert (await totp("update", "code/a", code=old)).data == {"valid": False}


@pytest.mark.advisory("HCSEC-2025-17", "CVE-2025-6014", "CVE-2025-55000")
@pytest.mark.parametrize("spelling", [" {}", "{} ", "{}\n", "\t{}", "+{}", "0{}"])
async def test_a_used_code_is_not_accepted_in_another_spelling(totp, spelling):
    await totp("update", "keys/a", key=SECRET)
    code = (await totp("read", "code/a")).data["code"]
    assert (await totp("update", "code/a", code=code)).data == {"valid": True}
    with contextlib.suppress(InvalidRequest):
        assert (await totp("update", "code/a", code=spelling.format(code))).data == {"valid": False}


async def test_each_of_the_codes_that_are_valid_now_is_accepted_once(totp):
    await totp("update", "keys/a", key=SECRET)
    app, now = Totp(SECRET), totp.clock.now
    codes = [app.code(app.counter(now) + ahead) for ahead in (1, -1, 0)]
    for code in codes:
        assert (await totp("update", "code/a", code=code)).data == {"valid": True}
    for code in codes:
        with pytest.raises(InvalidRequest, match="code already used"):
            await totp("update", "code/a", code=code)
    totp.clock.advance(60)
    code = (await totp("read", "code/a")).data["code"]
    assert (await totp("update", "code/a", code=code)).data == {"valid": True}


async def test_names_can_be_mail_addresses(totp):
    for name in ("b", "ann@example.com"):
        await totp("update", f"keys/{name}", key=SECRET)
    assert (await totp("list", "keys")).data == {"keys": ["ann@example.com", "b"]}
    assert (await totp("list", "keys", after="ann@example.com", limit=1)).data == {"keys": ["b"]}
    with pytest.raises(UnsupportedPath):
        await totp("update", "keys/@", key=SECRET)


async def test_a_deleted_key_is_gone(totp):
    await totp("update", "keys/a", key=SECRET)
    for _ in range(2):
        assert (await totp("delete", "keys/a")).status == 204
    for op, path in (("read", "keys/a"), ("list", "keys")):
        with pytest.raises(NotFound):
            await totp(op, path)
    for op in ("read", "update"):
        with pytest.raises(InvalidRequest, match="unknown key: a"):
            await totp(op, "code/a")


@pytest.mark.parametrize("written", [
    {"key": "nbsw y3dp eb3w 64tm"},
    {"key": "NBSW-Y3DP-EB3W-64TM\n"},
    {"key": "nbswy3dpeb3w64tm======"},
    {"key": "NBSWY3DPEB3W64TM", "algorithm": "sha1"},
    {"url": "OTPAUTH://TOTP/SHOP:ANN?SECRET=NBSWY3DPEB3W64TM&ALGORITHM=SHA1&DIGITS=6&DIGITS=8"},
    {"url": " otpauth://totp/Shop:%20ann?secret=nbsw%20y3dp+eb3w+64tm&algorithm=HmacSHA1&digits=&issuer=Shop\n"},
    {"url": EXPORT + "EwAhABGAEgAA%3D%3D"},
])  # fmt: skip
async def test_a_key_is_accepted_as_apps_accept_it(totp, written):
    await totp("update", "keys/plain", key="NBSWY3DPEB3W64TM")
    await totp("update", "keys/a", written)
    code = (await totp("read", "code/a")).data["code"]
    assert code == (await totp("read", "code/plain")).data["code"]
    assert (await totp("update", "code/a", code=f"{code[:3]} {code[3:]}")).data == {"valid": True}
    await totp("update", "keys/a", key="NBSWY3DPEB3W64TM")
    with pytest.raises(InvalidRequest, match="code already used"):
        await totp("update", "code/a", code=code)


async def test_a_key_whose_last_letter_does_not_fill_a_byte(totp):
    """Authenticator apps ignore the leftover bits."""
    await totp("update", "keys/plain", key="NBSWY3DPEB3W64TM")
    await totp("update", "keys/a", key="NBSWY3DPEB3W64TMA")
    assert (await totp("read", "code/a")).data == (await totp("read", "code/plain")).data


@pytest.mark.parametrize(("body", "problem"), [
    ({}, "key value is required"),
    ({"key": "GEZD GNB1"}, "base32"),
    ({"key": " - "}, "base32"),
    ({"key": SECRET, "digits": 7}, "digits"),
    ({"key": SECRET, "algorithm": "MD5"}, "algorithm"),
    ({"key": SECRET, "period": 0}, "period"),
    ({"key": SECRET, "skew": 2}, "skew"),
    ({"url": f"otpauth://hotp/a?secret={SECRET}&counter=1"}, "does not begin with otpauth://totp/"),
    ({"url": f"otpauth://totp/a?secret={SECRET}&period=soon"}, "invalid duration 'soon'"),
    ({"url": f"otpauth://totp/a?secret={SECRET}&digits={'9' * 5000}"}, "the url is not valid"),
    ({"url": f"otpauth://totp/a?secret={SECRET}&encoder=steam"}, "only numeric codes"),
    ({"url": "otpauth://totp/a"}, "key value is required"),
    ({"url": EXPORT + "EwAgodCgpoZWxsbyB3b3JsEgNhbm4aBFNob3AgASgBMAIQAQ=="}, "it has 2 accounts"),
    ({"url": EXPORT + "EwAQ=="}, "depend on a counter"),
    ({"url": EXPORT + "A=="}, "damaged"),
    ({"generate": True, "issuer": "i"}, "account_name"),
    ({"generate": True, "account_name": "a"}, "issuer"),
    (GENERATED | {"key": SECRET}, "a key should not be passed"),
    (GENERATED | {"url": "x"}, "a url should not be passed"),
    (GENERATED | {"key_size": 129}, "key_size"),
    (GENERATED | {"qr_size": 2001}, "qr_size"),
    (GENERATED | {"issuer": "ü" * 2000}, "set qr_size to 0"),
])  # fmt: skip
async def test_invalid_key_is_rejected(totp, body, problem):
    with pytest.raises(InvalidRequest, match=problem):
        await totp("update", "keys/a", body)
    assert await totp.keys() == []


@pytest.mark.parametrize(("rest", "issuer"), [
    ("&amp;issuer=Shop&amp;digits=8", "Shop"), ("&issuer=Shop#1&digits=8", "Shop#1"),
    ("&issuer=Shop&digits=8#top", "Shop"),
])  # fmt: skip
async def test_a_badly_escaped_url_loses_no_setting(totp, rest, issuer):
    await totp("update", "keys/a", url=f"otpauth://totp/ann?secret={SECRET}{rest}")
    key = (await totp("read", "keys/a")).data
    assert (key["issuer"], key["digits"]) == (issuer, 8)
