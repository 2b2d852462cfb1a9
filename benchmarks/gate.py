"""Measure the CPU time of a forward auth check, relative to that of a KV v2 read.

python benchmarks/gate.py              # 5 rounds of 3 s
python benchmarks/gate.py --quick      # 3 rounds of 1 s
"""

import argparse
import sys
import tempfile
from pathlib import Path
from statistics import median
from urllib.parse import parse_qsl, urlsplit

import requests
from load import MANY_CONNECTIONS, READ, Load, prepare, run
from servers import CAVEAU, Server

TARGET = 2.0
APPLICATIONS = 100
GATE = "/gate/app/@?host=app.example"
FORWARDED = {"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/"}


def check_load(server: Server) -> Load:
    """Log a member of a group in to a wildcard among many applications, and return the load that checks this login."""
    client = server.client
    client.sys.enable_auth_method("userpass")
    client.write_data("sys/config/address", data={"address": "https://caveau.example"})
    client.write_data("auth/userpass/users/ann", data={"password": "secret"})
    auth = client.auth.userpass.login("ann", "secret", use_token=False)["auth"]
    group = client.secrets.identity.create_or_update_group("family", member_entity_ids=[auth["entity_id"]])
    client.write_data("identity/oidc/assignment/family", data={"group_ids": [group["data"]["id"]]})
    settings = {"assignments": "family", "login_ttl": "1h"}
    for number in range(APPLICATIONS - 1):
        client.write_data(
            f"identity/oidc/client/app{number}", data=settings | {"protected_address": f"https://app{number}.example"}
        )
    client.write_data("identity/oidc/client/app", data=settings | {"protected_address": "https://*.example"})

    def send(path: str, headers: dict[str, str], body: dict[str, str] | None = None) -> requests.Response:
        method, url = "POST" if body else "GET", server.address + path
        return requests.request(method, url, headers=headers, json=body, allow_redirects=False, timeout=60)

    start = send(GATE, FORWARDED | {"Accept": "text/html"})
    verifier = start.headers["Set-Cookie"].partition(";")[0]
    query = dict(parse_qsl(urlsplit(start.headers["Location"]).query))
    code = send("/v1/identity/oidc/provider/default/authorize", {"X-Vault-Token": auth["client_token"]}, query).json()
    callback = {"X-Forwarded-Uri": f"/.caveau/callback?code={code['code']}", "Cookie": verifier}
    login = send(GATE, FORWARDED | callback).headers["Set-Cookie"].partition(";")[0]
    # Without an Accept header, an invalid login gets 401, which fails the run.
    headers = FORWARDED | {"Cookie": f"{verifier}; {login}"}
    return Load("check", "GET", GATE, keys=0, headers=tuple(map(": ".join, headers.items())))


def measure(server: Server, rounds: int, seconds: int) -> list[float]:
    """Return the median CPU microseconds of a KV read and of a check."""
    token = prepare(server)
    samples: dict[Load, list[float]] = {READ: [], check_load(server): []}
    for _ in range(rounds):
        for load, costs in samples.items():
            before = server.cpu_seconds()
            count = run(server, token, load, MANY_CONNECTIONS, seconds).requests
            costs.append((server.cpu_seconds() - before) / count * 1e6)
    return [median(costs) for costs in samples.values()]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="run 3 rounds of 1 s per measurement")
    parser.add_argument("--check", action="store_true", help="exit with status 1 if the target is missed")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        server = Server(CAVEAU, Path(directory) / "caveau")
        try:
            server.start()
            server.initialise()
            server.unseal()
            read, check = measure(server, *((3, 1) if options.quick else (5, 3)))
        finally:
            server.stop()
    missed = check > TARGET * read
    print(f"CPU time: KV v2 read {read:.0f} us, check {check:.0f} us, ratio {check / read:.2f}")
    print(f"target: a ratio of at most {TARGET:.2f}; {'missed' if missed else 'met'}")
    return int(missed and options.check)


if __name__ == "__main__":
    sys.exit(main())
