from .test_orders import complete_order

DAY = 86400


async def _tidy(acme, **counts):
    await acme("update", "tidy", tidy_acme=True, acme_account_safety_buffer=10 * DAY)
    await acme.engine._task
    status = (await acme("read", "tidy-status")).data
    assert status["state"] == "Finished"
    assert {name: status[f"acme_account_{name}_count"] for name in counts} == counts


async def test_unused_accounts_are_deleted(acme, prove):
    idle, busy = await acme.account(), await acme.account()
    await _tidy(acme, deleted=0)
    await acme.settle(9.5 * DAY)
    await busy.order("a.example")
    acme.clock.advance(0.75 * DAY)
    await _tidy(acme, deleted=1)
    assert (await busy.post(busy.kid)).status == 200
    assert (await idle.post(idle.kid)).problem == "accountDoesNotExist"
    assert (await idle.register()).status == 201


async def test_an_account_outlives_its_last_certificate(acme, prove):
    """The client's machine may have been off for weeks, and certbot does not create a new account."""
    client = await acme.account()
    await complete_order(client, prove, "a.example")
    for days, status in ((33, 200), (8, 200), (2, 400)):  # the certificate expires after 32 days
        await acme.settle(days * DAY)
        await _tidy(acme)
        assert (await client.post(client.kid)).status == status
