"""Log in many Kubernetes pods concurrently, each with its own service account. Every login must succeed.

python benchmarks/pods.py            # 1,000 pods
python benchmarks/pods.py --quick    # 50 pods
"""

import argparse
import asyncio
import resource
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import aiohttp
from caveau.tests.auth.kubernetes_api import kubernetes_api
from machine import describe_machine
from servers import CAVEAU, Server


async def measure_pods(number: int, directory: Path) -> str:
    """Log in ``number`` pods concurrently and return a latency summary. Raises RuntimeError if a login fails."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    server = Server(CAVEAU, directory)
    with ExitStack() as cleanup:
        api = cleanup.enter_context(kubernetes_api())
        cleanup.callback(server.stop)
        server.start()
        server.initialise()
        server.unseal()
        client = server.client
        client.sys.enable_auth_method("kubernetes")
        reviewer = api.token("kube-system", "reviewer")
        config = {"kubernetes_host": api.address, "kubernetes_ca_cert": api.ca, "token_reviewer_jwt": reviewer}
        client.write_data("auth/kubernetes/config", data=config)
        role = {"bound_service_account_names": "*", "bound_service_account_namespaces": "shop"}
        client.write_data("auth/kubernetes/role/pod", data=role)
        tokens = [api.token("shop", f"pod-{n}") for n in range(number)]
        url, began, waited = f"{server.address}/v1/auth/kubernetes/login", time.perf_counter(), list[float]()

        async def login(session: aiohttp.ClientSession, token: str) -> None:
            async with session.post(url, json={"role": "pod", "jwt": token}) as response:
                if response.status != 200:
                    raise RuntimeError(f"pod login failed: {response.status} {await response.text()}")
            waited.append(time.perf_counter() - began)

        async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0)) as session:
            await asyncio.gather(*(login(session, token) for token in tokens))
    return f"{number} pods were served: median {median(waited):.1f} s, maximum {max(waited):.1f} s"


def main() -> int:
    parser = argparse.ArgumentParser(description="Log in many Kubernetes pods concurrently.")
    parser.add_argument("--quick", action="store_true", help="log in 50 pods instead of 1,000")
    parser.add_argument("--dir", type=Path, metavar="DIR", help="put the store under DIR, on a disk")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="caveau-bench-", dir=options.dir) as directory:
        print("  ".join(f"{name}={value}" for name, value in describe_machine(Path(directory)).items()))
        print(asyncio.run(measure_pods(50 if options.quick else 1000, Path(directory) / "pods")))
    return 0


if __name__ == "__main__":
    sys.exit(main())
