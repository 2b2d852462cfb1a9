import hashlib

from caveau.tests.engines.pki.acme.client import b64


async def _start_validation(acme, name="a.example"):
    """Start a dns-01 validation, and return the client, the authorization URL and the challenge URL."""
    client = await acme.account()
    order = await client.order(name)
    (url,) = order.json["authorizations"]
    challenge = next(
        candidate for candidate in (await client.post(url)).json["challenges"] if candidate["type"] == "dns-01"
    )
    response = await client.post(challenge["url"], {})
    assert (response.json["status"], response.headers["Retry-After"]) == ("processing", "1")
    assert f'<{url}>;rel="up"' in response.headers["Link"]
    return client, url, challenge["url"]


async def test_validation_is_retried(acme, prove):
    client, url, challenge = await _start_validation(acme)
    await acme.settle()
    response = (await client.post(challenge)).json
    assert (response["status"], response["error"]["type"]) == (
        "processing",
        "urn:ietf:params:acme:error:incorrectResponse",
    )
    assert (await client.post(url)).json["status"] == "pending"
    for _ in range(3):
        await acme.settle(10)
    assert (await client.post(url)).json["status"] == "invalid"
    response = (await client.post(challenge, {})).json
    assert (response["status"], response["error"]["status"]) == ("invalid", 400)
    assert "_acme-challenge.a.example" in response["error"]["detail"]


async def test_late_dns_record_is_accepted(acme, names):
    client, url, challenge = await _start_validation(acme)
    await acme.settle()
    token = (await client.post(challenge)).json["token"]
    digest = hashlib.sha256(f"{token}.{client.thumbprint}".encode()).digest()
    names.text("_acme-challenge.a.example", "something else", b64(digest))
    await acme.settle(2)
    response = (await client.post(url)).json
    assert response["status"] == "valid"
    validated = next(candidate for candidate in response["challenges"] if candidate["type"] == "dns-01")
    assert validated["validated"] == "2025-06-15T15:06:42Z"
    assert "error" not in validated


async def test_validation_resumes_after_a_restart(acme, prove):
    client, url, _ = await _start_validation(acme)
    names = [id for _, id in acme.system.scheduled if "validation" in id]
    await acme.system.transact(lambda storage: acme.engine.due(storage, names[0]))
    await acme.engine.cleanup()
    acme.system.scheduled = [job for job in acme.system.scheduled if job[0] > acme.clock.time()]
    acme.engine._validation_tasks.clear()
    await acme.settle(60)
    assert (await client.post(url)).json["challenges"][1]["error"]


async def test_valid_authorization_can_be_deactivated(acme, prove):
    client = await acme.account()
    order = await client.order("a.example")
    await prove(client, order)
    assert (await client.post(order.headers["Location"])).json["status"] == "ready"
    (url,) = order.json["authorizations"]
    assert (await client.post(url, {"status": "valid"})).problem == "malformed"
    assert (await client.post(url, {"status": "deactivated"})).json["status"] == "deactivated"
    assert (await client.post(order.headers["Location"])).json["status"] == "invalid"
    assert (await client.post(url, {"status": "deactivated"})).problem == "malformed"


async def test_deactivation_during_validation_is_final(acme, names):
    client, url, challenge = await _start_validation(acme)
    token = (await client.post(challenge)).json["token"]
    names.text("_acme-challenge.a.example", b64(hashlib.sha256(f"{token}.{client.thumbprint}".encode()).digest()))
    assert (await client.post(url, {"status": "deactivated"})).json["status"] == "deactivated"
    await acme.settle()
    assert (await client.post(url)).json["status"] == "deactivated"
