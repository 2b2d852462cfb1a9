"""Compare how fast Caveau and OpenBao issue dynamic PostgreSQL credentials on this machine.

    python benchmarks/databases.py            # about a minute
    python benchmarks/databases.py --quick    # a few seconds

Both servers create users in the same PostgreSQL server, with 16 client connections and the default number of database
connections. This script starts PostgreSQL, so its binaries must be installed. The users are dropped after each run, so
that every run starts with an equally small table of roles.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from caveau.tests.support.postgresql import Cluster, cluster
from load import Load, Sample, alternating, run
from machine import describe_machine
from report import Row, format_table
from servers import CAVEAU, OPENBAO, Server

CONNECTIONS = 16
TARGET_THROUGHPUT_RATIO, TARGET_P50_RATIO = 1.5, 1.0
CREATE = "CREATE ROLE \"{{name}}\" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
REMOVE = """DO $$ DECLARE name text; BEGIN
    FOR name IN SELECT rolname FROM pg_roles WHERE rolname LIKE 'v-%' LOOP
        BEGIN
            EXECUTE format('DROP ROLE %I', name);
        EXCEPTION WHEN undefined_object OR internal_error THEN
            NULL; -- The server is dropping this role too, because wrk disconnected before the response.
        END;
    END LOOP;
END $$"""
CREDS = Load("creds", "GET", "/v1/database/creds/app", keys=0)


def prepare(server: Server, postgresql: Cluster) -> None:
    """Mount the engine, with a role for the database."""
    server.client.sys.enable_secrets_engine("database")
    user, _, password = postgresql.url("").removeprefix("postgres://").partition("@")[0].partition(":")
    url = postgresql.url("postgres", "{{username}}", "{{password}}") + "?sslmode=disable"
    database = server.client.secrets.database
    database.configure(
        "app", "postgresql-database-plugin", allowed_roles=["*"], connection_url=url, username=user, password=password
    )
    database.create_role("app", "app", [CREATE], default_ttl="1h", max_ttl="2h")


def measure(rounds: int, seconds: int, directory: Path) -> list[Row]:
    """Run the benchmark on fresh storage under ``directory`` and return the medians of the rounds."""
    with ExitStack() as cleanup:
        postgresql = cleanup.enter_context(cluster(str(directory)))
        servers = [Server(product, directory / product.name) for product in (CAVEAU, OPENBAO)]
        for server in servers:
            cleanup.callback(server.stop)
            server.start()
            server.initialise()
            server.unseal()
            prepare(server, postgresql)
        samples: dict[str, list[Sample]] = {server.name: [] for server in servers}
        for round_ in range(rounds):
            for server in alternating(servers, round_):
                samples[server.name].append(run(server, server.client.token, CREDS, CONNECTIONS, seconds))
                postgresql.psql(REMOVE)
    rate, p50, p99 = (
        [median(getattr(sample, figure) for sample in samples[product.name]) for product in (CAVEAU, OPENBAO)]
        for figure in ("rate", "p50", "p99")
    )
    return [
        Row("users: throughput", "users/s", *rate, TARGET_THROUGHPUT_RATIO, at_least=True),
        Row("users: p50", "ms", *(us / 1000 for us in p50), TARGET_P50_RATIO),
        Row("users: p99", "ms", *(us / 1000 for us in p99)),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(
        description="Compare how fast Caveau and OpenBao issue dynamic PostgreSQL credentials."
    )
    parser.add_argument("--quick", action="store_true", help="run 2 rounds of 2 s instead of 5 rounds of 5 s")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores and the database under DIR, on a disk")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if a target is missed")
    options = parser.parse_args()
    rounds, seconds = (2, 2) if options.quick else (5, 5)
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as name:
        Path(name).chmod(0o755)  # PostgreSQL runs as another user
        print("  ".join(f"{name}={value}" for name, value in describe_machine(Path(name)).items()))
        rows = measure(rounds, seconds, Path(name))
    print(f"{CONNECTIONS} connections")
    print(format_table(rows))
    return 1 if options.check and any(row.passed is False for row in rows) else 0


if __name__ == "__main__":
    sys.exit(main())
