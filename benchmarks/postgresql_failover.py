"""Measure how long three servers on PostgreSQL accept no writes after a failure, for Caveau and for Vault.

    python benchmarks/postgresql_failover.py            # about two minutes
    python benchmarks/postgresql_failover.py --quick    # every failure once, and a short database outage

The clusters are otherwise idle, so each failure is injected into all of them concurrently. benchmarks/README.md
describes the method.
"""

import os
import signal
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from clusters import wait_until
from postgresql_clusters import PostgresqlCluster, markdown_table, parse_options, report_targets, running_clusters

ROUNDS, QUICK_ROUNDS = 3, 1
OUTAGE_SECONDS, QUICK_OUTAGE_SECONDS = 25, 4


def kill_leader(cluster: PostgresqlCluster) -> float:
    """Kill the active server, and return the seconds until another server acknowledges a write."""
    leader = cluster.leader()
    began = time.perf_counter()
    leader.kill()
    return cluster.wait_for_write([server for server in cluster.servers if server is not leader]) - began


def freeze_leader(cluster: PostgresqlCluster) -> float:
    """Pause the active server until another server acknowledges a write, and return the seconds that this took."""
    leader = cluster.leader()
    began = time.perf_counter()
    os.kill(leader.pid, signal.SIGSTOP)
    try:
        return cluster.wait_for_write([server for server in cluster.servers if server is not leader]) - began
    finally:
        os.kill(leader.pid, signal.SIGCONT)


def step_down(cluster: PostgresqlCluster) -> float:
    """Make the active server step down, and return the seconds until its successor acknowledges a write."""
    leader = cluster.leader()
    others = [server for server in cluster.servers if server is not leader]
    began = time.perf_counter()
    leader.client.sys.step_down()
    wait_until(lambda: any(server.is_leader() for server in others))  # Vault responds before it has stepped down
    return cluster.wait_for_write([server for server in others if server.is_leader()]) - began


def recover(cluster: PostgresqlCluster) -> None:
    """Restart and unseal a killed server, and wait until every server accepts writes."""
    for server in cluster.servers:
        if not server.is_running:
            server.start()
    cluster.unseal()
    for server in cluster.servers:
        cluster.wait_for_write([server])


def measure(clusters: list[PostgresqlCluster], fault: Callable[[PostgresqlCluster], float], rounds: int) -> list[float]:
    """Return each cluster's median result of ``fault``. No server restarts while another cluster is being measured."""
    results = []
    with ThreadPoolExecutor(len(clusters)) as threads:
        for _ in range(rounds):
            results.append(list(threads.map(fault, clusters)))
            list(threads.map(recover, clusters))
    return [median(durations) for durations in zip(*results, strict=True)]


def measure_database_outage(clusters: list[PostgresqlCluster], seconds: int) -> list[float]:
    """Stop the database for ``seconds``, and return each cluster's time from its return to the first write."""
    database = clusters[0].database
    database.stop()
    time.sleep(seconds)
    database.start()
    began = time.perf_counter()
    with ThreadPoolExecutor(len(clusters)) as threads:
        return list(threads.map(lambda cluster: cluster.wait_for_write(cluster.servers) - began, clusters))


def main() -> int:
    options = parse_options(__doc__)
    rounds, outage_seconds = (QUICK_ROUNDS, QUICK_OUTAGE_SECONDS) if options.quick else (ROUNDS, OUTAGE_SECONDS)
    with running_clusters(options, with_auto_unseal=True) as clusters:
        for cluster in clusters:
            cluster.leader().client.sys.enable_secrets_engine("kv", path="kv2", options={"version": "2"})
            recover(cluster)
        results = [  # the failure, Caveau's target in seconds, and each cluster's result
            ("Active server killed", 2, measure(clusters, kill_leader, rounds)),
            ("Active server frozen", 6, measure(clusters, freeze_leader, rounds)),
            (f"Database back after {outage_seconds} s", 2, measure_database_outage(clusters, outage_seconds)),
            ("`operator step-down`", 2, measure(clusters, step_down, rounds)),
        ]
    rows = [
        ["Unseal a standby in advance", *("Works" if cluster.unseals_standbys else "Fails" for cluster in clusters)]
    ]
    rows += [[name, *(f"{seconds:.2f} s" for seconds in durations)] for name, _, durations in results]
    print(markdown_table(["Event", *(cluster.name for cluster in clusters)], rows))
    missed = [f"{name} (at most {limit} s)" for name, limit, durations in results if max(durations[1:]) > limit]
    return report_targets(missed, check=options.check)


if __name__ == "__main__":
    sys.exit(main())
