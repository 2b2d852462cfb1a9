from caveau.common.clock import parse_rfc3339
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import adopt, protobuf

from .conftest import restart

ACTIVITY = "sys/internal/counters/activity"


async def test_clients_of_past_months_are_still_counted(server: Server) -> None:
    october, november = (int(parse_rfc3339(f"2026-{month}-01T00:00:00Z")) for month in (10, 11))
    ann = {1: "ann", 2: "root", 3: october, 5: "auth_userpass_1", 6: "entity", 7: october + 60}
    older = {1: "policies", 2: "root", 3: november, 4: 1}  # The format that Vault 1.9 stored.
    sync = {1: "secret", 2: "root", 3: november, 6: "secret-sync"}
    report = await adopt(
        server,
        {
            "sys/counters/activity/config": {"enabled": "enable", "retention_months": 24},
            f"sys/counters/activity/log/entity/{october}/0": protobuf({1: [ann]}),
            f"sys/counters/activity/log/entity/{november}/0": protobuf({1: [ann | {7: november + 60}, older, sync]}),
        },
    )
    assert report.warnings == []
    await restart(server)
    server.clock.now = parse_rfc3339("2026-12-05T00:00:00Z")
    config = (await server.call("read", "sys/internal/counters/config")).data
    assert (config["enabled"], config["retention_months"]) == ("enable", 24)
    activity = (await server.call("read", ACTIVITY)).data
    assert (activity["total"]["entity_clients"], activity["total"]["non_entity_clients"]) == (1, 1)
    assert [month["counts"]["clients"] for month in activity["months"]] == [1, 2]
