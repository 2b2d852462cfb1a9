"""Kills Caveau while it rotates a password. After a restart, it must return the password that the database has."""

import contextlib
import os
import random
import signal
import socket
import socketserver
import subprocess
import threading

import pytest
from caveau.tests.support.killing import Caveau
from caveau.tests.support.waiting import until

CREATE = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'"
STEPS = ("before", "done", "answered")
"""The steps of a rotation: before the database gets the change, after it commits, and after Caveau is notified."""


class Proxy(socketserver.ThreadingTCPServer):
    """A proxy between Caveau and the database that kills Caveau at a chosen step of a rotation."""

    daemon_threads = True

    def __init__(self, port):
        super().__init__(("127.0.0.1", 0), ProxyConnection)
        self.port, self.pid, self.step = port, 0, ""
        self.static_password_lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def reach(self, step):
        """Kill Caveau if ``step`` is the chosen step."""
        if step == self.step:
            self.step = ""
            os.kill(self.pid, signal.SIGKILL)


class ProxyConnection(socketserver.BaseRequestHandler):
    """One proxied connection, which reports the steps of a rotation to the proxy."""

    def handle(self):
        self.changing = False
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.server.port)) as upstream:
            threading.Thread(target=self.forward_responses, args=(upstream,), daemon=True).start()
            while data := self.request.recv(1 << 16):
                if b"ALTER ROLE" in data and b"PASSWORD" in data:
                    with contextlib.nullcontext() if b"_root" in data else self.server.static_password_lock:
                        self.changing = True
                    self.server.reach("before")
                upstream.sendall(data)

    def forward_responses(self, upstream):
        with contextlib.suppress(OSError):
            while data := upstream.recv(1 << 16):
                done = self.changing and b"COMMIT" in data
                if done:
                    self.server.reach("done")
                self.request.sendall(data)
                if done:
                    self.server.reach("answered")
            self.request.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def caveau(postgresql, tmp_path):
    """A server that is not running yet, and its proxy to the database."""
    name = f"killed{random.randrange(10**9)}"
    postgresql.psql(f"CREATE ROLE {name}_root LOGIN CREATEROLE PASSWORD 'first'; CREATE ROLE {name} LOGIN")
    postgresql.psql(f"GRANT {name} TO {name}_root WITH ADMIN OPTION")
    server = Caveau(tmp_path)
    with Proxy(postgresql.port) as server.proxy:
        url = f"postgres://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{server.proxy.server_address[1]}/postgres"
        server.connection = {
            "plugin_name": "postgresql-database-plugin", "connection_url": f"{url}?sslmode=disable",
            "username": f"{name}_root", "password": "first", "allowed_roles": "*",
        }  # fmt: skip
        server.user = name
        yield server
        server.proxy.shutdown()


def prepare(caveau):
    caveau("POST", "sys/mounts/database", type="database")
    caveau("POST", "database/config/pg", **caveau.connection)
    caveau("POST", "database/static-roles/app", db_name="pg", username=caveau.user, rotation_period="1h")
    caveau("POST", "database/roles/web", db_name="pg", creation_statements=CREATE)


def login(postgresql, user):
    url = postgresql.url("postgres", user["username"], user["password"])
    subprocess.run([postgresql._binaries / "psql", url, "-c", ""], check=True, capture_output=True)


def kill(caveau, path, step, delay=0.0):
    """Start a rotation, and kill the server at ``step`` or, without a step, after ``delay`` seconds."""
    caveau.proxy.pid, caveau.proxy.step = caveau.pid, step
    killer = threading.Timer(delay, os.kill, (caveau.pid, signal.SIGKILL))
    if not step:
        killer.start()
    with contextlib.suppress(OSError):  # the killed server does not respond
        caveau("POST", path)
    if not step:
        killer.join()


@contextlib.contextmanager
def restarted(caveau, postgresql):
    """Run the server again, and log in with the static and dynamic credentials that it returns."""
    with contextlib.ExitStack() as stack:
        # Otherwise the recovery could complete an interrupted rotation between the read and the login.
        with caveau.proxy.static_password_lock:
            stack.enter_context(caveau.run())
            login(postgresql, caveau("GET", "database/static-creds/app")["data"])
        login(postgresql, caveau("GET", "database/creds/web")["data"])
        yield


def check_recovery(caveau, postgresql):
    with restarted(caveau, postgresql):
        until(lambda: not caveau.list_keys("sys/intents"))
        login(postgresql, caveau("GET", "database/static-creds/app")["data"])


@pytest.mark.slow
def test_one_kill_of_each_kind(caveau, postgresql):
    with caveau.run():
        prepare(caveau)
        kill(caveau, "database/rotate-role/app", "done")
    with restarted(caveau, postgresql):
        kill(caveau, "database/rotate-root/pg", "done")
    check_recovery(caveau, postgresql)


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_many_kills(caveau, postgresql):
    """``CAVEAU_KILLS`` sets the number of kills."""
    with caveau.run():
        prepare(caveau)
    for number in range(int(os.environ.get("CAVEAU_KILLS", "40"))):
        path = ("database/rotate-role/app", "database/rotate-root/pg")[number % 2]
        step, delay = (*STEPS, "")[number // 2 % 4], random.uniform(0, 0.06)
        with restarted(caveau, postgresql):
            print(number, path, step or f"{delay * 1000:.1f} ms", flush=True)
            kill(caveau, path, step, delay)
    check_recovery(caveau, postgresql)
