"""Measure how long it takes to revoke a user with 10 tokens and one with 100,000, on an audited server.

    python benchmarks/revocation.py            # about five minutes
    python benchmarks/revocation.py --quick    # 2,000 tokens

The tokens are stored through the server's own code, and the server is then started normally. Each figure is the median
for several users. The server deletes the tokens of one user before the next one is revoked.
"""

import argparse
import asyncio
import tempfile
import time
from pathlib import Path
from statistics import median

import hvac
from caveau.framework.storage import View
from caveau.server.access.tokens.entry import TokenEntry
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.sqlite.store import SqliteStore
from servers import CAVEAU, Server, audited

_FEW_TOKENS, _TOKENS_PER_TXN = 10, 500


async def fill(data: Path, key: str, counts: dict[str, int]) -> dict[str, str]:
    """Store the given number of sessions for each entity ID, and return one token of each."""
    store = SqliteStore(data)
    await store.open()
    core = Core(ServerConfig(), store, ShamirSeal())
    await core.seal.unseal(key)
    tenant, tokens = core.unsealed(), dict[str, str]()

    async def issue(txn: View, entity_id: str, count: int) -> None:
        entry = TokenEntry("", ("default",), "auth/userpass/login/user", time.time(), creation_ttl=86400)
        for _ in range(count):
            _, tokens[entity_id] = await tenant.tokens.create(txn, entry._replace(entity_id=entity_id))

    for entity_id, count in counts.items():
        for start in range(0, count, _TOKENS_PER_TXN):
            await tenant.store.run(issue, 1, entity_id, min(count - start, _TOKENS_PER_TXN))
    await core.stop()
    await store.close()
    return tokens


def revoke(server: Server, entity_id: str, token: str) -> tuple[float, float]:
    """Reset a user's password. Returns the seconds until the response, and until the tokens are deleted."""
    client, thief = server.client, hvac.Client(server.address, token)
    assert thief.is_authenticated()
    began = time.perf_counter()
    client.write_data(f"identity/entity/id/{entity_id}/reset-password")
    responded = time.perf_counter()
    assert not thief.is_authenticated()
    while client.list(f"sys/raw/namespaces/root/sys/token/entity/{entity_id}/?limit=1"):
        time.sleep(0.5)
    return responded - began, time.perf_counter() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="2,000 tokens")
    parser.add_argument("--users", type=int, default=3, help="number of users of each size")
    parser.add_argument("--dir", type=Path, help="directory for the store, on the disk to measure")
    args = parser.parse_args()
    sizes = (_FEW_TOKENS, 2000 if args.quick else 100_000)
    with tempfile.TemporaryDirectory(prefix="caveau-revocation-", dir=args.dir) as scratch:
        server = Server(audited(CAVEAU), Path(scratch))
        with (server.directory / "server.hcl").open("a") as config:
            config.write("raw_storage_endpoint = true\n")
        try:
            server.start()
            server.initialise()
            server.unseal()
            server.client.sys.enable_auth_method("userpass")
            counts = {
                server.client.write_data("identity/user", data={"name": f"user{number}"})["data"]["entity_id"]: size
                for number, size in enumerate(sizes * args.users)
            }
            server.stop()
            tokens = asyncio.run(fill(server.directory / "data", server.unseal_key, counts))
            server.start()
            server.unseal()
            times = {entity_id: revoke(server, entity_id, token) for entity_id, token in tokens.items()}
        finally:
            server.stop()
    for size in sizes:
        responses, deletions = zip(*(times[id_] for id_, count in counts.items() if count == size), strict=True)
        print(
            f"{size:>7,} tokens: revoked in {median(responses) * 1000:.0f} ms (slowest {max(responses) * 1000:.0f}), "
            f"deleted after {median(deletions):.1f} s"
        )


if __name__ == "__main__":
    main()
