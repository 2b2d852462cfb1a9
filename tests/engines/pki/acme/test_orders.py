import pytest
from caveau.tests.engines.pki.acme.client import csr
from cryptography import x509


async def complete_order(client, prove, *names, **fields):
    """Order, validate and finalize a certificate for ``names``, and return the finalized order."""
    order = await client.order(*names, **fields)
    assert order.status == 201
    await prove(client, order)
    response = await client.post(order.json["finalize"], {"csr": csr(*names)})
    assert (response.status, response.json["status"]) == (200, "valid")
    return response


async def test_order_fields(acme):
    client = await acme.account()
    order = await client.order(
        "A.example", "*.a.example", "a.example", "192.0.2.1", "2001:DB8::0", notAfter="2025-07-01T00:00:00Z"
    )
    assert order.status == 201
    assert order.json["identifiers"] == [
        {"type": "dns", "value": "a.example"},
        {"type": "dns", "value": "*.a.example"},
        {"type": "ip", "value": "192.0.2.1"},
        {"type": "ip", "value": "2001:db8::"},
    ]
    assert (order.json["status"], order.json["notAfter"]) == ("pending", "2025-07-01T00:00:00Z")
    assert order.json["expires"] == "2025-06-16T15:06:40Z"
    assert (await client.post(order.headers["Location"])).json == order.json
    assert (await client.post(client.directory["newAccount"].replace("new-account", "orders"))).json == {
        "orders": [order.headers["Location"]]
    }
    authorizations = [(await client.post(url)).json for url in order.json["authorizations"]]
    assert [authorization["identifier"]["value"] for authorization in authorizations] == [
        "a.example",
        "a.example",
        "192.0.2.1",
        "2001:db8::",
    ]
    assert [authorization.get("wildcard", False) for authorization in authorizations] == [False, True, False, False]
    assert [[c["type"] for c in authorization["challenges"]] for authorization in authorizations] == [
        ["http-01", "dns-01", "tls-alpn-01"], ["dns-01"], ["http-01", "tls-alpn-01"], ["http-01", "tls-alpn-01"],
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("identifiers", "problem"),
    [
        ([], "malformed"), (None, "malformed"), ("a.example", "malformed"), ([{"type": "dns"}], "malformed"),
        ([{"type": "dns", "value": 5}], "malformed"), ([{"type": ["dns"], "value": "a"}], "malformed"),
        ([{"type": "email", "value": "a@b"}], "unsupportedIdentifier"),
        *(
            ([{"type": "dns", "value": value}], "rejectedIdentifier")
            for value in ("", ".", "a..b", "a.", "-a.b", "a_b.c", "bücher.example", "a.*.b", "*.*.b", "*", "a b",
                          "10.0.0.1", "a" * 64 + ".b", "a." * 130 + "b", "a\n.b", "a/b")
        ),
        ([{"type": "ip", "value": "10.0.0"}], "rejectedIdentifier"),
        ([{"type": "ip", "value": "10.0.0.0/8"}], "rejectedIdentifier"),
        ([{"type": "dns", "value": f"{n}.example"} for n in range(101)], "malformed"),
    ],
    ids=str,
)  # fmt: skip
async def test_invalid_identifiers_are_rejected(acme, identifiers, problem):
    client = await acme.account()
    response = await client.post(client.directory["newOrder"], {"identifiers": identifiers})
    assert (response.status, response.problem) == (400, problem)


async def test_role_restricts_identifiers(acme):
    """The order is rejected immediately, not after its names are validated."""
    await acme("update", "roles/web", allowed_domains="a.example", allow_subdomains=True, allow_ip_sans=False)
    client = await acme.account(place="roles/web/")
    assert (await client.order("www.a.example")).status == 201
    for name in ("b.example", "a.example", "192.0.2.1"):
        response = await client.order(name)
        assert response.problem == "rejectedIdentifier"
        assert "not allowed" in response.json["detail"]


async def test_orders_expire(acme, prove):
    client = await acme.account()
    late, done = await client.order("a.example"), await complete_order(client, prove, "b.example")
    await prove(client, late)
    await acme.settle(86399)
    assert (await client.post(late.headers["Location"])).json["status"] == "ready"
    acme.clock.advance(1)
    assert (await client.post(late.headers["Location"])).json["status"] == "invalid"
    assert (await client.post(late.json["finalize"], {"csr": csr("a.example")})).problem == "orderNotReady"
    await acme.settle()
    assert (await client.post(late.headers["Location"])).status == 404
    assert (await client.post(done.headers["Location"])).json["status"] == "valid"
    await acme.settle(32 * 86400)
    assert (await client.post(done.headers["Location"])).status == 404
    remaining = {key.partition("/")[2].partition("/")[0] for key in await acme.mount.keys() if key.startswith("acme/")}
    assert remaining == {"accounts", "keys"}


async def test_orders_are_private_to_their_account(acme, prove):
    client, other = await acme.account(), await acme.account()
    order = await complete_order(client, prove, "a.example")
    (authorization,) = order.json["authorizations"]
    challenge = (await client.post(authorization)).json["challenges"][0]["url"]
    for url in (order.headers["Location"], order.json["certificate"], order.json["finalize"], authorization, challenge):
        response = await other.post(url, {})
        assert (response.status, response.problem) == (404, "malformed")


async def test_replacing_a_certificate(acme, prove):
    """RFC 9773, section 5."""
    from caveau.engines.pki.acme.renewal import certificate_id

    client, other = await acme.account(), await acme.account()
    order = await complete_order(client, prove, "a.example")
    certificate = x509.load_pem_x509_certificate((await client.post(order.json["certificate"])).body)
    replaces = certificate_id(certificate)
    assert (await client.order("a.example", replaces="x")).problem == "malformed"
    unknown = certificate_id(certificate)[:-4] + "AAAA"
    for orders, name, id in (
        (other, "a.example", replaces),
        (client, "b.example", replaces),
        (client, "a.example", unknown),
    ):
        response = await orders.order(name, replaces=id)  # a client that lost its account must still get certificates
        assert (response.status, response.json.get("replaces")) == (201, None)
    first = await client.order("a.example", replaces=replaces)
    assert (first.status, first.json["replaces"]) == (201, replaces)
    response = await client.order("a.example", replaces=replaces)
    assert (response.status, response.problem) == (409, "alreadyReplaced")
    assert (await client.post(first.json["authorizations"][0], {"status": "deactivated"})).json[
        "status"
    ] == "deactivated"
    assert (await client.post(first.headers["Location"])).json["status"] == "invalid"
    assert (await client.order("a.example", replaces=replaces)).status == 201
