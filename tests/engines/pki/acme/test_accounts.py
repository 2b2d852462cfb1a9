import pytest
from caveau.tests.engines.pki.acme.client import Client, b64, new_key


async def test_a_key_has_one_account(acme):
    client = await acme.client()
    created = await client.register(contact=["mailto:a@example.com"])
    assert created.status == 201
    assert created.json == {
        "status": "valid",
        "contact": ["mailto:a@example.com"],
        "termsOfServiceAgreed": True,
        "orders": f"{client.directory_url.removesuffix('directory')}orders",
    }
    again = await client.register(contact=["mailto:other@example.com"])
    assert (again.status, again.json, again.headers["Location"]) == (200, created.json, created.headers["Location"])
    assert (await client.register(onlyReturnExisting=True)).status == 200
    client.key = new_key()
    assert (await client.register(onlyReturnExisting=True)).problem == "accountDoesNotExist"


async def test_changes(acme):
    client = await acme.account()
    other = await acme.account()
    assert (await client.post(client.kid, {"contact": ["mailto:b@example.com"]})).json["contact"] == [
        "mailto:b@example.com"
    ]
    assert (await client.post(client.kid)).json["contact"] == ["mailto:b@example.com"]
    assert (await client.post(other.kid)).status == 403
    assert (await client.post(client.kid, {"status": "revoked"})).problem == "malformed"
    order = await client.order("a.example")
    assert (await client.post(client.kid, {"status": "deactivated"})).json["status"] == "deactivated"
    for url in (client.kid, order.headers["Location"]):
        response = await client.post(url)
        assert (response.status, response.problem) == (401, "unauthorized")
    assert (await client.register()).status == 401


@pytest.mark.parametrize(
    ("contact", "problem"),
    [
        ("tel:+3312345", "unsupportedContact"), ("a@example.com", "unsupportedContact"),
        ("mailto:", "invalidContact"), ("mailto:a@b,c@d", "invalidContact"), ("mailto:a@b?subject=x", "invalidContact"),
        ("mailto:a@b\n", "invalidContact"), ("mailto:a@" + "b" * 400, "invalidContact"),
    ],
)  # fmt: skip
async def test_contacts(acme, contact, problem):
    client = await acme.client()
    assert (await client.register(contact=[contact])).problem == problem


async def test_a_new_key(acme):
    client, other = await acme.account(), await acme.account()
    url, old = client.directory["keyChange"], client.jwk

    async def change(key, **changes):
        inner = Client(None, "", key=key)
        head = {"alg": "ES256", "url": url, "jwk": inner.jwk}
        return await client.post(url, inner.sign(head, {"account": client.kid, "oldKey": old, **changes}))

    response = await change(other.key)
    assert (response.status, response.headers["Location"]) == (409, other.kid)
    assert (await change(new_key(), account=other.kid)).problem == "malformed"
    assert (await change(new_key(), oldKey=other.jwk)).problem == "malformed"
    new = new_key()
    assert (await change(new)).status == 200
    assert (await client.post(client.kid)).status == 403
    client.key = new
    assert (await client.post(client.kid)).status == 200
    kid = client.kid
    assert (await client.register()).headers["Location"] == kid


async def _register_with_eab(client, eab, **changes):
    """Register with an external account binding."""
    import base64
    import hmac

    import orjson

    url = client.directory["newAccount"]
    head = b64(orjson.dumps({"alg": "HS256", "kid": eab["id"], "url": url} | changes))
    payload = b64(orjson.dumps(client.jwk))
    key = base64.urlsafe_b64decode(eab["key"] + "=" * (-len(eab["key"]) % 4))
    signature = hmac.digest(key, f"{head}.{payload}".encode(), "sha256")
    binding = {"protected": head, "payload": payload, "signature": b64(signature)}
    return await client.register(externalAccountBinding=binding), binding


async def test_external_account_binding(acme):
    older = await acme.account()
    await acme("update", "config/acme", eab_policy="new-account-required")
    client = await acme.client()
    assert client.directory["meta"] == {"externalAccountRequired": True}
    assert (await client.register()).problem == "externalAccountRequired"
    eab = (await acme("update", "acme/new-eab")).data
    assert (await _register_with_eab(client, eab, alg="none"))[0].problem == "badSignatureAlgorithm"
    assert (await _register_with_eab(client, eab, url="https://other.test/"))[0].problem == "malformed"
    assert (await _register_with_eab(client, {**eab, "key": "vault-eab-0-AAAA"}))[0].problem == "unauthorized"
    await acme("update", "roles/web", allow_any_name=True)
    other_directory_eab = (await acme("update", "roles/web/acme/new-eab")).data
    assert (await _register_with_eab(client, other_directory_eab))[0].problem == "unauthorized"
    response, binding = await _register_with_eab(client, eab)
    assert (response.status, response.json["externalAccountBinding"]) == (201, binding)
    stored_eab = (
        await acme("read", f"acme/mgmt/account/keyid/{response.headers['Location'].rpartition('/')[2]}")
    ).data["eab"]
    assert (stored_eab["eab_id"], stored_eab["directory"], stored_eab["created_time"]) == (
        eab["id"],
        "acme/",
        eab["created_on"],
    )
    assert (await _register_with_eab(await acme.client(), eab))[0].problem == "unauthorized"  # the key is single-use
    assert (await older.order("a.example")).status == 201
    await acme("update", "config/acme", eab_policy="always-required")
    assert (await older.order("a.example")).problem == "externalAccountRequired"
    assert (await client.order("a.example")).status == 201
    eab = (await acme("update", "acme/new-eab")).data
    assert (await _register_with_eab(older, eab))[0].status == 200
    assert (await older.order("a.example")).status == 201
    # as clients do that keep the key in their configuration
    assert (await _register_with_eab(older, eab))[0].status == 200
