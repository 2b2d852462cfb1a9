"""A server from ``caveau setup`` runs for more than ten years, with a clock that is often wrong."""

import asyncio
import json
import random
from pathlib import Path

import pytest
from caveau.tests.installer.machine import Machine
from caveau.tests.installer.test_setup import CAVEAU, parse_credentials
from caveau.tests.support import shifted_time
from caveau.tests.support.clock_faults import DAY, HOUR, Household
from caveau.tests.support.tools import require
from caveau.tests.support.waiting import until

YEAR = 365 * DAY
ROUNDS = 30
ERRORS = 2 * DAY, YEAR, -2 * DAY, -YEAR, -1.7e9  # the last is a clock that has not been set
OFFSETS = "/etc/caveau/offsets"
# systemd sets the variable. It is removed because Python reads a .pth file twice in a virtual environment.
INSTALL = f"import os; os.environ.pop('INVOCATION_ID', '') and __import__('shifted_time').install('{OFFSETS}')\n"


class Home:
    """A machine after the setup. Only its service sees the shifted time."""

    def __init__(self, machine, folder):
        self.machine = machine
        self._password = parse_credentials(machine.run(CAVEAU, "setup", "-yes"))["Password"]
        self.token = ""
        self._ca = machine.run("curl", "-sk", "https://127.0.0.1:8200/v1/pki/ca/pem")
        library = machine.run("sh", "-c", "echo /usr/local/lib/caveau/*/lib/*/site-packages").strip()
        machine.run("cp", shifted_time.__file__, library)
        machine.run("tee", f"{library}/shifted_time.pth", text=INSTALL)
        machine.run("tee", "/root/ca.pem", text=self._ca)
        machine.run("install", "-m", "644", "/dev/null", OFFSETS)
        self.clock = shifted_time.ShiftedTime(Path(folder, "upper", OFFSETS[1:]))
        self.set_error(0, restart=True)

    def request(self, method, path, body=None, token=None):
        header = f"X-Vault-Token: {self.token if token is None else token}"
        command = "curl", "-sk", "-X", method, "-H", header, "-w", "%{http_code}", f"https://127.0.0.1:8200/v1/{path}"
        data = ("-d", json.dumps(body)) if body is not None else ()
        output = self.machine.run(*command, *data, check=False)
        return int(output[-3:]), json.loads(output[:-3] or "{}")

    async def send(self, *arguments):
        return await asyncio.to_thread(self.request, *arguments)

    def wait_for_background_work(self):
        """Log in, and wait until a token has expired and been deleted, so that the server has seen the time."""

        def log_in():
            return self.request("POST", "auth/userpass/login/admin", {"password": self._password}, "")[1].get("auth")

        self.token = until(log_in)["client_token"]
        accessor = self.request("POST", "auth/token/create", {"ttl": "1s"})[1]["auth"]["accessor"]
        until(lambda: accessor not in self.request("LIST", "auth/token/accessors")[1]["data"]["keys"])

    def set_error(self, seconds, *, restart):
        if restart:
            self.machine.run("systemctl", "stop", "caveau")
        self.clock.set_error(seconds)
        self.machine.run("sh", "-c", "systemctl reset-failed caveau; systemctl reload-or-restart caveau")
        self.wait_for_background_work()

    def elapse(self, seconds):
        self.clock.elapse(seconds)
        self.wait_for_background_work()

    def follow_advice(self):
        """Install the renewed CA certificate only when the server asks for it. Return whether it has asked."""
        problems = self.request("GET", "sys/problems")[1]["data"]["problems"]
        paths = [problem["subject"] for problem in problems if problem["kind"] == "ca_trust"]
        for path in paths:
            self.machine.run("curl", "-sko", "/root/ca.pem", "https://127.0.0.1:8200/v1/pki/ca/pem")
            assert self.request("DELETE", path)[0] == 200
        return bool(paths)

    def wait_for_valid_certificate(self):
        def is_accepted():
            options = "-CAfile", "/root/ca.pem", "-attime", str(int(self.clock.now())), "-connect", "127.0.0.1:8200"
            return "Verify return code: 0 " in self.machine.run("openssl", "s_client", *options, check=False)

        self.machine.run("systemctl", "reload", "caveau")  # instead of the minute until the next check
        until(is_accepted)


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_ten_years_with_a_wrong_clock(tmp_path):
    require("curl", "openssl")
    rng = random.Random(0)
    with Machine(tmp_path / "machine") as machine:
        home = Home(machine, tmp_path / "machine")
        household = Household(home.send, home.clock.now)
        asyncio.run(household.set_up())
        for number in range(1, ROUNDS + 1):
            asyncio.run(household.prepare())
            home.elapse(120)
            error, is_trusted = rng.choice(ERRORS), rng.random() < 0.3
            restarts = rng.random() < 0.5, rng.random() < 0.5
            fault = f"round {number}: off by {error / DAY:.0f} days, trusted: {is_trusted}, restarts: {restarts}"
            print(fault)
            home.set_error(error, restart=restarts[0])
            violations = asyncio.run(household.use_with_wrong_clock())
            if is_trusted:
                home.elapse(HOUR + 60)
            home.set_error(0, restart=restarts[1])
            for _ in range(3):
                home.elapse(HOUR + 60)
            violations += asyncio.run(household.check(expects_losses=is_trusted and error > 0))
            assert violations == [], fault
            home.wait_for_valid_certificate()

            is_switched_off = rng.random() < 0.3
            machine.run("systemctl", "stop" if is_switched_off else "is-active", "caveau")
            home.clock.elapse(number * 11 * YEAR / ROUNDS - home.clock.elapsed)  # the CA is valid for ten years
            home.set_error(0, restart=False)
            home.wait_for_valid_certificate()
            assert home.request("POST", "sys/clock/confirm")[0] == 200
            if 9.8 * YEAR < home.clock.elapsed < 10 * YEAR:
                until(home.follow_advice)
        assert len(machine.run("ls", "/var/lib/caveau/snapshots").split()) > 1


@pytest.mark.long
@pytest.mark.timeout(900)
def test_setup_recovers_a_server_that_was_off_when_its_ca_expired(tmp_path):
    require("curl", "openssl")
    with Machine(tmp_path / "machine") as machine:
        home = Home(machine, tmp_path / "machine")
        machine.run("systemctl", "stop", "caveau")
        home.clock.elapse(10.2 * YEAR)
        home.set_error(0, restart=False)
        until(home.follow_advice)
        home.wait_for_valid_certificate()

        home.set_error(-home.clock.elapsed, restart=True)  # the command sees only the real time
        assert home.request("POST", "sys/clock/confirm")[0] == 200
        machine.run("systemctl", "reload", "caveau")
        machine.run(CAVEAU, "setup", "-yes")
        assert machine.run("cat", "/etc/caveau/ca.pem") == machine.run("cat", "/root/ca.pem")
