"""A server on a dump of a PostgreSQL store waits while its original responds."""

from caveau.tests.server.cluster.postgresql_servers import Servers
from caveau.tests.support.waiting import until


def test_a_loaded_dump_is_held_but_a_failover_is_not(postgresql, tmp_path):
    databases = [postgresql.create_database() for _ in range(2)]
    for database in databases:
        (tmp_path / database).mkdir()
    original, copy = (Servers(tmp_path / database, postgresql.url(database)) for database in databases)

    def health(servers, server):
        return servers.call(server, "GET", "sys/health?standbyok=true")

    try:
        first, second = original.add(), original.add()
        instance = health(original, first)["caveau_instance_id"]
        original.call(first, "POST", "sys/step-down")
        original.wait_for_health(second, 200)
        original.wait_for_problems(second)
        assert health(original, second)["caveau_instance_id"] == instance
        postgresql.load(databases[1], postgresql.dump(databases[0]))
        copy.key, copy.token, copy.multiplier = original.key, original.token, 1
        server = copy.add()
        until(lambda: health(copy, server).get("restore_hold"), problem=lambda: server.log)
    finally:
        original.kill_all()
        copy.kill_all()
