"""Secrets and certificates that an earlier release has written become problems when they are about to expire."""

import os
import signal
from pathlib import Path

import pytest
import requests
from caveau.tests.clients.home_network import HOST_NAME, HomeServer
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.peers import free_port
from caveau.tests.support.released import NEWEST, V0_10, command, python
from caveau.tests.support.snapshot_schedules import upload
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.long

EXPIRED = {"custom_metadata": {"expires": "2020-01-01"}}
DUE_ROLE = {"allow_any_name": True, "key_type": "ec", "ttl": "24h", "not_before_duration": "240h"}


def test_an_upgraded_home_server_watches_its_certificates(releases: dict[str, Path], tmp_path: Path) -> None:
    home = HomeServer(tmp_path / "old", [*python(releases[V0_10]), "-m", "caveau"])
    home.set_up(f"-name={HOST_NAME}", f"-port={free_port()}")
    with home.running():  # with this version, and without another setup
        admin = home.admin()
        admin.write("pki/roles/due", DUE_ROLE)
        admin.write("pki/issue/due", {"common_name": "nas.home.arpa"})

        def causes() -> list[str]:
            return [problem["cause"] for problem in admin.request_data("GET", "sys/problems")["problems"]]

        until(lambda: any("certificate for nas.home.arpa expires" in cause for cause in causes()), 180, causes)


def test_a_rolling_upgrade_a_failover_and_a_restore_miss_nothing(tmp_path: Path) -> None:
    def expect(api, *subjects: str) -> None:
        def listed() -> list[str]:
            problems = api.read("sys/problems")["problems"]
            return sorted(each["subject"] for each in problems if "expiry" in each["kind"] or "job" in each["kind"])

        def is_checked() -> bool:
            os.kill(api.server.pid, signal.SIGHUP)  # instead of waiting a minute for the next check
            return listed() == sorted(subjects)

        until(is_checked, problem=listed)

    def hand_over(leader, successor) -> None:
        leader.write("sys/step-down", {})
        until(lambda: successor.call("GET", "sys/leader").body.get("is_self"))
        until(lambda: successor.call("GET", "sys/mounts").ok)

    def issue(api, name: str) -> str:
        reply = api.write("pki/issue/due", {"common_name": name})
        return "pki/cert/" + reply.body["data"]["serial_number"].replace(":", "-")

    with (
        Installation(tmp_path / "old", RAFT, program=command(NEWEST)).running() as old,
        Installation(tmp_path / "new", RAFT, old.server.token).running(join=old) as new,
    ):
        peers = "sys/storage/raft/configuration"
        until(lambda: [node["voter"] for node in old.read(peers)["config"]["servers"]] == [True, True])
        old.write("sys/mounts/secret", {"type": "kv-v2"})
        old.write("sys/mounts/pki", {"type": "pki"})
        old.write("pki/root/generate/internal", {"common_name": "Root", "key_type": "ec"})
        old.write("pki/roles/due", DUE_ROLE)
        for name in "first", "dismissed":
            old.write(f"secret/metadata/{name}", EXPIRED)
        first = issue(old, "first.example")

        hand_over(old, new)
        new.write("pki/config/expiry", {"enabled": True})
        expect(new, "secret/first", "secret/dismissed", first)
        assert new.call("DELETE", "sys/problems/expiry/secret/dismissed").ok

        hand_over(new, old)
        assert old.read("secret/metadata/dismissed")["custom_metadata"] == EXPIRED["custom_metadata"]
        old.write("secret/metadata/second", EXPIRED)
        second = issue(old, "second.example")
        expect(new)

        hand_over(old, new)
        expect(new, "secret/first", "secret/second", first, second)
        url = f"{new.server.address}/v1/sys/storage/raft/snapshot"
        snapshot = requests.get(url, headers={"X-Vault-Token": new.server.token}, timeout=120).content
        for subject in "secret/first", first:
            assert new.call("DELETE", f"sys/problems/expiry/{subject}").ok
        expect(new, "secret/second", second)
        upload(new, snapshot)
        until(lambda: new.call("GET", "sys/mounts").ok)
        expect(new, "secret/first", "secret/second", first, second)
