"""Measure a server's memory use while a client writes many large secrets sequentially.

    python benchmarks/large_secrets.py              # 1,200 of 1 MB and 3,000 of 100 kB, a few minutes
    python benchmarks/large_secrets.py --quick      # a tenth of them

The first figure is the peak RSS of the process. The second is its anonymous RSS at the end.
"""

import argparse
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from beside import LoadClient
from load import prepare
from servers import CAVEAU, OPENBAO, Server, audited

PRODUCTS = tuple(map(audited, (CAVEAU, replace(CAVEAU, name="caveau, raft", config=OPENBAO.config), OPENBAO)))
SECRETS = ((1200, 1_000_000), (3000, 100_000))  # count, and size in bytes
MAX_RSS_MB = 300


def memory(server: Server) -> tuple[int, int]:
    """Return the peak RSS and the current anonymous RSS, in MB."""
    status = dict(line.split(":", 1) for line in Path(f"/proc/{server.pid}/status").read_text().splitlines())
    highest, current = (int(status[name].split()[0]) * 1024 // 1_000_000 for name in ("VmHWM", "RssAnon"))
    return highest, current


def measure(server: Server, count: int, size: int) -> tuple[int, int]:
    """Start the server, write ``count`` secrets of ``size`` bytes, and return its peak and current memory in MB."""
    server.start()
    server.initialise()
    server.unseal()
    prepare(server)
    client = LoadClient(server)
    for number in range(count):
        client.request("POST", f"kv2/data/{number}", {"data": {"text": f"{number:010}" * (size // 10)}})
    return memory(server)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="write a tenth as many secrets")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the stores under DIR, on a disk")
    parser.add_argument(
        "--check", action="store_true", help=f"exit with status 1 if Caveau uses more than {MAX_RSS_MB} MB"
    )
    options = parser.parse_args()
    missed = False
    for full, size in SECRETS:
        count = full // 10 if options.quick else full
        for product in PRODUCTS:
            with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
                server = Server(product, Path(directory) / "server")
                try:
                    highest, current = measure(server, count, size)
                finally:
                    server.stop()
            missed = missed or (product.name != OPENBAO.name and highest > MAX_RSS_MB)
            print(f"{count} of {size // 1000} kB   {product.name:14} {highest:5} MB   {current:5} MB", flush=True)
    return 1 if missed and options.check else 0


if __name__ == "__main__":
    sys.exit(main())
