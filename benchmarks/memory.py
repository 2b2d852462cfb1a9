"""Measure the peak memory of operations on large data, at a tenth of their size and in full.

    python benchmarks/memory.py                     # about half an hour
    python benchmarks/memory.py --quick             # only a tenth of each size
    python benchmarks/memory.py --only export --product caveau

Each operation gets a new Raft server. The result is the peak RSS of the server since its start, which includes writing
the data, or that of the command. To save time, Caveau's 100,000 entries are written directly to SQLite storage.
"""

import argparse
import asyncio
import base64
import os
import select
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from beside import LoadClient
from caveau.framework.batches import in_batches
from caveau.server.config import ServerConfig
from caveau.server.core import Core
from caveau.storage.physical.walk import key_batches
from caveau.storage.seals.shamir import ShamirSeal
from caveau.storage.sqlite.store import SqliteStore
from large_secrets import memory
from servers import CAVEAU, OPENBAO, Product, Server, enable_kv_v2

MAX_RSS_MB = 400
_MB = 1_000_000
_STALL_SECONDS = 30.0
_CAVEAU_SETTINGS = 'max_total_request_size = "64MiB"\n'  # a Pi Zero's default
_OPENBAO_LIMITS = f'  max_entry_size = "{64 << 20}"\n  max_transaction_size = "{64 << 20}"\n  node_id'


def _caveau_with_storage_of(product: Product) -> Product:
    def config(directory: Path, port: int) -> str:
        no_timeout = '  max_request_duration = "1h"\n  tls_disable'
        return _CAVEAU_SETTINGS + product.config(directory, port).replace("  tls_disable", no_timeout)

    return replace(CAVEAU, config=config)


_RAFT_CAVEAU, _SQLITE_CAVEAU = _caveau_with_storage_of(OPENBAO), _caveau_with_storage_of(CAVEAU)
_LARGE_OPENBAO = replace(
    OPENBAO, config=lambda directory, port: OPENBAO.config(directory, port).replace("  node_id", _OPENBAO_LIMITS)
)
# A process inherits the peak of the one that starts it, so a small one starts the command.
_PRINT_PEAK = (
    "import resource, subprocess, sys; subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL, check=True);"
    "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
)

Peaks = dict[str, int]  # in MB, by the name of the row


def write_secrets(server: Server, paths: Sequence[str], size: int) -> None:
    """Write a different secret of ``size`` bytes to each path, in fields of at most 1 MB."""
    client = LoadClient(server)
    for path in paths:
        text = base64.b64encode(os.urandom(size * 3 // 4)).decode()
        fields = {str(start): text[start : start + _MB] for start in range(0, size, _MB)}
        client.request("POST", f"kv/data/{path}", {"data": fields})


def fill(server: Server, create: Callable[[int], object], count: int, folder: str, name: Callable[[int], str]) -> None:
    """Create ``count`` objects. For Caveau, create one, and copy its entry in ``folder`` to the other names."""

    async def copy_entry() -> None:
        await (physical := SqliteStore(server.directory / "data")).open()
        await (core := Core(ServerConfig(), physical, ShamirSeal())).seal.unseal(server.unseal_key)
        store = core.unsealed().store
        (key,) = [key async for keys in key_batches(store, "namespaces/root/logical/") for key in keys if folder in key]
        for numbers in in_batches(range(1, count)):
            names = (f"{key.rpartition('/')[0]}/{name(number)}" for number in numbers)
            await store.change(dict.fromkeys(names, await store.get(key)))
        await core.stop()
        await physical.close()

    LoadClient(server).run_concurrently(create, count if server.name == OPENBAO.name else 1)
    if server.name == CAVEAU.name:
        server.stop()
        asyncio.run(copy_entry())
        server.start()
        server.unseal()


def stall(server: Server, paths: Sequence[str], token: str) -> int:
    """Request each path on a connection that never reads, and return the server's peak."""
    with ExitStack() as stack:
        waiting = set()
        for path in paths:
            waiting.add(connection := stack.enter_context(socket.socket()))
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.connect(("127.0.0.1", server.port))
            connection.sendall(f"GET /v1/{path} HTTP/1.1\r\nHost: localhost\r\nX-Vault-Token: {token}\r\n\r\n".encode())
        deadline = time.monotonic() + _STALL_SECONDS
        while waiting and time.monotonic() < deadline:
            waiting -= set(select.select([*waiting], [], [], 1)[0])
        return memory(server)[0]


def run_command(server: Server, product: Product, *arguments: str) -> int:
    """Run a command of ``product`` with the address and the token of ``server``, and return its peak."""
    variables = {**os.environ, "VAULT_ADDR": server.address, "VAULT_TOKEN": server.client.token}
    command = [sys.executable, "-S", "-c", _PRINT_PEAK, *product.command[:-1], *arguments]
    result = subprocess.run(command, env=variables | {"VAULT_CLIENT_TIMEOUT": "600"}, capture_output=True, text=True)
    if result.returncode:
        raise RuntimeError(result.stderr)
    return int(result.stdout) * 1024 // _MB


def readers(server: Server, scale: float) -> Peaks:
    write_secrets(server, ["a"], int(8 * _MB * scale))
    return {"60 clients stop reading a secret of 8 MB": stall(server, ["kv/data/a"] * 60, server.client.token)}


def different(server: Server, scale: float) -> Peaks:
    write_secrets(server, names := [*map(str, range(60))], int(8 * _MB * scale))
    peak = stall(server, [f"kv/data/{name}" for name in names], server.client.token)
    return {"60 clients stop reading different secrets of 8 MB": peak}


def crl(server: Server, scale: float) -> Peaks:
    client = LoadClient(server)
    client.request("POST", "sys/mounts/pki", {"type": "pki"})
    client.request("POST", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "240h"})
    client.request("POST", "pki/roles/any", {"allow_any_name": True, "key_type": "ec", "ttl": "24h"})
    client.request("POST", "pki/config/crl", {"auto_rebuild": True})  # otherwise each revocation builds a CRL

    def revoke(_: int) -> None:
        issued = client.request("POST", "pki/issue/any", {"common_name": "a"})["data"]
        assert isinstance(issued, dict)
        client.request("POST", "pki/revoke", {"serial_number": issued["serial_number"]})

    fill(server, revoke, int(100_000 * scale), "/revoked-by/", lambda _: f"1f-{os.urandom(19).hex('-')}.1700000000")
    LoadClient(server).request("GET", "pki/crl/rotate")
    assert len(server.client.adapter.get("/v1/pki/crl").content) > 30 * 100_000 * scale  # bytes for each entry
    return {"100 clients stop reading a CRL of 100,000 entries": stall(server, ["pki/crl/pem"] * 100, "")}


def delete(server: Server, scale: float) -> Peaks:
    write_secrets(server, ["a"] * 5, int(31 * _MB * scale))
    LoadClient(server).request("DELETE", "kv/metadata/a")
    return {"Delete a secret with five versions of 31 MB": memory(server)[0]}


def metadata(server: Server, scale: float) -> Peaks:
    client, body, count = LoadClient(server), {"data": {"a": "b"}}, int(100_000 * scale)
    fill(server, lambda number: client.request("POST", f"kv/data/{number}", body), count, "/metadata/", str)
    listing = LoadClient(server).request("LIST", "kv/detailed-metadata/")["data"]
    assert isinstance(listing, dict)
    assert len(listing["key_info"]) == count
    return {"`detailed-metadata` of 100,000 keys": memory(server)[0]}


def export(server: Server, scale: float) -> Peaks:
    if server.name == OPENBAO.name:
        return {}
    write_secrets(server, [*map(str, range(int(220 * scale)))], _MB)
    peak = run_command(server, CAVEAU, "export", "-secrets", str(server.directory / "export"))
    return {"`export -secrets` of 220 MB": peak, "The server, during that export": memory(server)[0]}


def copy(server: Server, scale: float) -> Peaks:
    write_secrets(server, [*map(str, range(int(250 * scale)))], _MB)
    directory, product = server.directory, server.product
    peaks = {
        "`snapshot save` of 250 MB": run_command(
            server, product, "operator", "raft", "snapshot", "save", str(directory / "saved.snap")
        ),
        "The server, during that snapshot": memory(server)[0],
    }
    server.stop()
    (directory / "copy").mkdir()
    blocks = (
        f'storage_{end} "raft" {{\n  path = "{directory / name}"\n  node_id = "n1"\n}}\n'
        for end, name in (("source", "data"), ("destination", "copy"))
    )
    (config := directory / "migrate.hcl").write_text("".join(blocks) + 'cluster_addr = "https://127.0.0.1:8201"\n')
    return peaks | {"`migrate` of 250 MB": run_command(server, product, "operator", "migrate", f"-config={config}")}


def adopt(server: Server, scale: float) -> Peaks:
    if server.name == OPENBAO.name:
        return {}
    server.stop()
    directory = server.directory
    with running(_LARGE_OPENBAO, directory) as old:
        write_secrets(old, [*map(str, range(int(112 * scale)))], _MB)
        run_command(old, OPENBAO, "operator", "raft", "snapshot", "save", snapshot := str(directory / "old.snap"))
        (keys := directory / "keys").write_text(old.unseal_key)
    (config := directory / "new.hcl").write_text(_RAFT_CAVEAU.config(directory / "new", server.port))
    arguments = f"-config={config}", f"-keys-file={keys}", snapshot
    return {"`adopt` of 112 MB": run_command(server, CAVEAU, "operator", "adopt", *arguments)}


OPERATIONS: dict[str, Callable[[Server, float], Peaks]] = {
    operation.__name__: operation for operation in (readers, different, crl, delete, metadata, export, copy, adopt)
}
PRODUCTS = {product.name: product for product in (_RAFT_CAVEAU, _LARGE_OPENBAO)}


@contextmanager
def running(product: Product, parent: Path | None) -> Iterator[Server]:
    """Run a new, unsealed server with KV version 2 at ``kv/``."""
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=parent) as directory:
        server = Server(product, Path(directory))
        try:
            server.start()
            server.initialise()
            server.unseal()
            enable_kv_v2(server, "kv")
            yield server
        finally:
            server.stop()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="run only a tenth of each size")
    parser.add_argument("--only", nargs="+", choices=OPERATIONS, default=OPERATIONS, help="the operations to run")
    parser.add_argument("--product", nargs="+", choices=PRODUCTS, default=PRODUCTS, help="the products to measure")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument("--check", action="store_true", help=f"exit with status 1 if Caveau exceeds {MAX_RSS_MB} MB")
    options = parser.parse_args()
    missed = False
    for operation in options.only:
        for scale in (0.1,) if options.quick else (0.1, 1.0):
            for product in options.product:
                is_filled = product == CAVEAU.name and operation in ("crl", "metadata")
                with running(_SQLITE_CAVEAU if is_filled else PRODUCTS[product], options.dir) as server:
                    peaks = OPERATIONS[operation](server, scale)
                for row, peak in peaks.items():
                    missed = missed or (product == CAVEAU.name and peak > MAX_RSS_MB)
                    print(f"{row:52} {scale:4.0%}   {product:8} {peak:5} MB", flush=True)
    return 1 if missed and options.check else 0


if __name__ == "__main__":
    sys.exit(main())
