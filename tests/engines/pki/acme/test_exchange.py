import orjson
import pytest
from caveau.tests.engines.pki.acme.client import b64, new_key
from caveau.tests.engines.pki.acme.conftest import BASE


async def test_every_response_has_a_new_nonce(acme):
    client = await acme.client()
    seen = {client.nonce}
    for method, url, status in (
        ("HEAD", client.directory["newNonce"], 200),
        ("GET", client.directory["newNonce"], 204),
        ("POST", client.directory["newOrder"], 400),
        ("GET", f"{BASE}/roles/none/acme/directory", 400),
        ("GET", f"{BASE}/acme/renewal-info/x.y", 400),
        ("GET", client.directory["newOrder"], 405),
        ("HEAD", f"{BASE}/acme/order/x", 405),
        ("POST", f"{BASE}/acme/none/such", 404),
    ):
        response = await client.ask(method, url)
        assert response.status == status
        assert client.nonce not in seen
        seen.add(client.nonce)
    response = await client.register()
    assert f'<{client.directory_url}>;rel="index"' in response.headers["Link"]


async def test_a_nonce_is_good_for_one_request(acme):
    client = await acme.client()
    nonce = client.nonce
    assert (await client.register()).status == 201
    for bad in (nonce, "", None, 5, "AAAA", nonce[:-1], b64(b"x" * 24)):
        response = await client.post(client.directory["newOrder"], {}, nonce=bad)
        assert (response.status, response.problem) == (400, "badNonce")
        assert (await client.order("a.example")).status == 201  # with the nonce from the error response


async def test_it_is_served_only_when_enabled(acme):
    await acme("update", "config/acme", enabled=False)
    for method, url in (("GET", "acme/directory"), ("HEAD", "acme/new-nonce"), ("POST", "acme/new-account")):
        response = await acme.transport(method, f"{BASE}/{url}", b"")
        assert response.status == 404
        assert "turned off" in response.json["detail"]


@pytest.mark.parametrize(
    ("change", "status", "problem"),
    [
        ({"url": f"{BASE}/acme/new-account"}, 403, "unauthorized"),
        ({"url": None}, 403, "unauthorized"),
        ({"jwk": "both"}, 400, "malformed"),
        ({"kid": None}, 400, "malformed"),
        ({"kid": f"{BASE}/acme/account/none"}, 400, "accountDoesNotExist"),
        ({"kid": f"{BASE}/roles/r/acme/account/x"}, 400, "accountDoesNotExist"),
        ({"kid": 5}, 400, "accountDoesNotExist"),
        ({"alg": "none"}, 400, "badSignatureAlgorithm"),
        ({"alg": "HS256"}, 400, "badSignatureAlgorithm"),
        ({"alg": "RS256"}, 400, "badSignatureAlgorithm"),
        ({"alg": None}, 400, "badSignatureAlgorithm"),
        ({"alg": ["ES256"]}, 400, "badSignatureAlgorithm"),
    ],
    ids=str,
)
async def test_protected_header_is_validated(acme, change, status, problem):
    client = await acme.account()
    response = await client.post(client.directory["newOrder"], {}, **change)
    assert (response.status, response.problem) == (status, problem)


async def test_public_key_is_not_accepted_as_hmac_key(acme):
    """If the public key were accepted as an HMAC key, anyone could sign."""
    client = await acme.account()
    head = b64(orjson.dumps({"alg": "HS256", "nonce": client.nonce, "url": client.kid, "kid": client.kid}))
    message = {"protected": head, "payload": "", "signature": b64(b"x" * 32)}
    assert (await client.ask("POST", client.kid, orjson.dumps(message))).problem == "badSignatureAlgorithm"


async def test_signature_by_another_key_is_rejected(acme):
    client = await acme.account()
    client.key = new_key()
    response = await client.post(client.kid)
    assert (response.status, response.problem) == (403, "unauthorized")


@pytest.mark.parametrize(
    "body",
    [
        b"", b"{", b"[]", b"null", b"\xff", b"{}", b'{"protected": 1, "payload": "", "signature": ""}',
        b'{"protected": "e30", "payload": "", "signature": "="}',
        b'{"protected": "a+/=", "payload": "", "signature": ""}',
        b'{"protected": "e30", "payload": "", "signature": "", "header": {}}',
        b'{"protected": "bnVsbA", "payload": "", "signature": ""}', b"[" * 1000,
    ],
    ids=str,
)  # fmt: skip
async def test_invalid_jws_is_rejected(acme, body):
    client = await acme.client()
    response = await client.ask("POST", client.directory["newAccount"], body)
    assert response.status in (400, 403)
    assert response.problem in ("malformed", "unauthorized")


async def test_requests_are_bounded(acme):
    client = await acme.client()
    response = await client.ask("POST", client.directory["newAccount"], b" " * 300_000)
    assert (response.status, response.problem) == (413, "malformed")


async def test_directories_are_isolated(acme):
    """Each ACME directory has its own accounts. Roles and issuers are checked, and forbidden ones are not served."""
    await acme("update", "roles/web", allowed_domains="a.example", allow_subdomains=True)
    web = await acme.client(place="roles/web/")
    assert web.directory["newOrder"] == f"{BASE}/roles/web/acme/new-order"
    client = await acme.account()
    response = await web.post(web.directory["newAccount"], {"onlyReturnExisting": True}, jwk=client.jwk)
    assert response.problem == "unauthorized"
    web.key = client.key
    response = await web.post(web.directory["newAccount"], {"onlyReturnExisting": True})
    assert response.problem == "accountDoesNotExist"
    await acme("update", "config/acme", default_directory_policy="forbid")
    assert (await client.ask("GET", client.directory_url)).problem == "unauthorized"
    await acme("update", "roles/other", allow_any_name=True)
    await acme("update", "config/acme", allowed_roles="other")
    assert (await client.ask("GET", web.directory_url)).problem == "unauthorized"
    assert (await client.ask("GET", f"{BASE}/issuer/default/roles/other/acme/directory")).status == 200
    assert (await client.ask("GET", f"{BASE}/issuer/none/roles/other/acme/directory")).problem == "malformed"
    await acme("update", "root/generate/internal", common_name="Second", key_type="ec", issuer_name="second")
    await acme("update", "config/acme", allowed_issuers="second")
    assert (await client.ask("GET", f"{BASE}/issuer/default/roles/other/acme/directory")).problem == "unauthorized"
    assert (await client.ask("GET", f"{BASE}/issuer/second/roles/other/acme/directory")).status == 200
