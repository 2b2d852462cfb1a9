"""Migrated tokens work on standby nodes."""

from caveau.tests.server.offline.adoption.old_tokens import accessor, batch, signed, token
from caveau.tests.support.adopting import adopt

ID = "hvs." + "a" * 24


async def test_a_standby_looks_them_up_in_every_format_and_by_accessor(two):
    active, standby = two.nodes
    await adopt(active, token(ID))
    await two.wait_until_settled()
    for text in (ID, signed(ID), batch(), batch("hvb.", f3=ID)):
        response = await standby.ask("GET", "auth/token/lookup-self", token=text)
        assert response.status == 200, response.body
        assert response.json["data"]["id"] == text
    response = await standby.ask("POST", "auth/token/lookup-accessor", {"accessor": accessor(ID)})
    assert response.json["data"]["accessor"] == accessor(ID)
    assert standby.link.connections == 0


async def test_a_standby_that_becomes_active_renews_and_revokes_them(two):
    active, standby = two.nodes
    await adopt(active, token(ID))
    two.set_leader(1)
    await two.wait_until_settled()
    response = await standby.ask("POST", "auth/token/renew-self", {"increment": "2h"}, token=signed(ID))
    assert response.json["auth"]["lease_duration"] == 7200
    assert (await standby.ask("POST", "auth/token/revoke-accessor", {"accessor": accessor(ID)})).status == 204
    assert (await standby.ask("GET", "auth/token/lookup-self", token=ID)).status == 403
