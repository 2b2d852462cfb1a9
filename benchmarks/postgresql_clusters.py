"""Three-server clusters of Caveau and of Vault on one PostgreSQL server, for the ``postgresql_*`` benchmarks."""

import argparse
import os
import secrets
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from caveau.tests.support import postgresql
from clusters import Cluster, wait_until
from machine import command_output, describe_machine
from servers import CAVEAU, LISTENER, Product, Server, free_port

SERVERS = 3

# Vault does not create its tables. These are the definitions that its documentation requires.
_VAULT_TABLES = """
CREATE TABLE vault_kv_store (
    parent_path text COLLATE "C" NOT NULL, path text COLLATE "C", key text COLLATE "C", value bytea,
    PRIMARY KEY (path, key));
CREATE INDEX ON vault_kv_store (parent_path);
CREATE TABLE vault_ha_locks (
    ha_key text COLLATE "C" PRIMARY KEY, ha_identity text COLLATE "C" NOT NULL, ha_value text COLLATE "C",
    valid_until timestamptz NOT NULL)
"""


class PostgresqlCluster(Cluster):
    """Servers of one product that share a new database, with ``ha_enabled`` and otherwise default settings."""

    def __init__(self, product: Product, directory: Path, database: postgresql.Cluster, *, auto_unseal: bool) -> None:
        self.name, self.database, self._auto_unseal = product.name, database, auto_unseal
        self.unseals_standbys = False
        """Whether every standby accepted its unseal key while another server was active."""
        database_name = database.create_database()
        settings = (
            f'storage "postgresql" {{\n  connection_url = "{database.url(database_name)}?sslmode=disable"\n'
            '  ha_enabled = "true"\n}\n'
        )
        if product.command != CAVEAU.command:
            database.psql(_VAULT_TABLES, database_name)
            settings += "disable_mlock = true\n"
        if auto_unseal:
            settings += f'seal "static" {{\n  current_key_id = "1"\n  current_key = "{secrets.token_hex(32)}"\n}}\n'

        def config(_: Path, port: int) -> str:
            cluster_address = f"127.0.0.1:{free_port()}"
            addresses = f'api_addr = "http://127.0.0.1:{port}"\ncluster_addr = "https://{cluster_address}"\n'
            return settings + addresses + LISTENER.format(port=port, extra=f'\n  cluster_address = "{cluster_address}"')

        self.servers = [Server(replace(product, config=config), directory / f"n{n}") for n in range(SERVERS)]

    def form(self) -> None:
        """Initialize the first server, and then start and unseal the others."""
        first, *standbys = self.servers
        first.start()
        if self._auto_unseal:
            first.client.token = first.client.sys.initialize(recovery_shares=1, recovery_threshold=1)["root_token"]
            wait_until(first.is_leader)
        else:
            first.initialise()
            first.unseal()
        for server in standbys:
            server.copy_credentials(first)
            server.start()
        self.unseal()
        self.unseals_standbys = first.is_leader()

    def unseal(self) -> None:
        """Wait until every server is unsealed, and submit the key share unless the cluster uses auto-unseal."""
        if not self._auto_unseal:
            super().unseal()
        wait_until(lambda: not any(server.client.sys.is_sealed() for server in self.servers))


def parse_options(description: str | None) -> argparse.Namespace:
    """Parse the command line that both benchmarks share."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="run a shorter benchmark")
    parser.add_argument("--vault", default="vault", metavar="BINARY", help="Vault's binary, if it is not on the PATH")
    parser.add_argument("--dir", metavar="DIR", help="put the database and the logs under DIR, on a disk")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if a target is missed")
    options = parser.parse_args()
    if (binary := shutil.which(options.vault)) is None:
        parser.error(f"{options.vault} was not found: install Vault, or pass its path with --vault")
    options.vault = os.path.abspath(binary)
    return options


@contextmanager
def running_clusters(options: argparse.Namespace, *, with_auto_unseal: bool) -> Iterator[list[PostgresqlCluster]]:
    """Print a description of the machine, and run PostgreSQL and the clusters. Vault's cluster is the first one."""
    os.environ.pop("VAULT_PG_CONNECTION_URL", None)  # would make the servers use the caller's own database
    vault_version = command_output(options.vault, "version").split()[1].strip("v,")
    variants = [(replace(CAVEAU, name=f"Vault {vault_version}", command=(options.vault, "server")), False)]
    if with_auto_unseal:
        variants += [(replace(CAVEAU, name="Caveau with Shamir keys"), False)]
        variants += [(replace(CAVEAU, name="Caveau with auto-unseal"), True)]
    else:
        variants += [(replace(CAVEAU, name="Caveau"), False)]
    with ExitStack() as cleanup:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir)))
        database = cleanup.enter_context(postgresql.cluster(options.dir))
        facts = describe_machine(directory) | {"postgresql": database.psql("SHOW server_version").split()[0]}
        print("  ".join(f"{name}={value}" for name, value in facts.items() if name != "openbao"), end="\n\n")
        clusters = []
        for number, (product, auto_unseal) in enumerate(variants):
            clusters.append(PostgresqlCluster(product, directory / str(number), database, auto_unseal=auto_unseal))
            cleanup.callback(clusters[-1].stop)
            clusters[-1].form()
        yield clusters


def markdown_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format a Markdown table."""
    lines = [f"| {' | '.join(cells)} |" for cells in (header, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(header), *lines[1:]])


def report_targets(missed: Sequence[str], *, check: bool) -> int:
    """Print the missed targets, and return the program's exit status."""
    print(f"\nMissed targets: {'; '.join(missed) or 'none'}")
    return 1 if missed and check else 0
