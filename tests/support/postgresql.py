"""A PostgreSQL server for tests, on loopback and in a temporary directory."""

import contextlib
import os
import pwd
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from itertools import count
from pathlib import Path

from caveau.tests.support.peers import free_port
from caveau.tests.support.tools import find, require

_PASSWORD = "secret-of-the-database"
_numbers = count()


class Cluster:
    """One PostgreSQL server and its databases."""

    def __init__(self, binaries: Path, directory: Path) -> None:
        self._binaries = binaries
        self.directory = directory
        self.port = free_port()
        self.namespace = ""  # the network namespace, if it differs from this process's
        self._user = None  # PostgreSQL refuses to run as root
        if os.geteuid() == 0:
            self._user = next(name for name in ("postgres", "nobody") if _user_exists(name))
            shutil.chown(directory, self._user)

    def run(self, program: str, *arguments: str, check: bool = True) -> str:
        """Run a PostgreSQL binary and return its output."""
        argv, user = [str(self._binaries / program), *arguments], self._user
        if self.namespace:  # Only root can enter a network namespace.
            argv = ["ip", "netns", "exec", self.namespace, "runuser", "-u", str(user), "--", *argv]
            user = None
        result = subprocess.run(
            argv,
            user=user,
            cwd=self.directory,
            env={"PATH": os.environ["PATH"], "PGPASSWORD": _PASSWORD, "LC_ALL": "C.UTF-8"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert not check or not result.returncode, result.stdout
        return result.stdout

    def create(self) -> None:
        """Initialize and configure the data directory."""
        password = self.directory / "password"
        password.write_text(_PASSWORD)
        if self._user:
            shutil.chown(password, self._user)
        self.run("initdb", "-D", "data", "-U", "caveau", "-A", "scram-sha-256", f"--pwfile={password}", "-N",
                 "--locale=C.UTF-8")  # fmt: skip
        with (self.directory / "data" / "postgresql.conf").open("a") as file:
            file.write(f"port = {self.port}\nunix_socket_directories = ''\nshared_buffers = 16MB\n")
        with (self.directory / "data" / "pg_hba.conf").open("a") as file:
            file.write("host all all samenet scram-sha-256\n")

    def start(self, address: str = "127.0.0.1") -> None:
        """Start the server, listening on ``address``."""
        log, options = str(self.directory / "log"), f"-c listen_addresses={address}"
        self.run("pg_ctl", "-D", "data", "-w", "-l", log, "start", "-o", options)

    def stop(self, mode: str = "fast") -> None:
        """Stop the server. The mode ``immediate`` simulates a crash, from which it recovers on the next start."""
        self.run("pg_ctl", "-D", "data", "-w", "-m", mode, "stop", check=False)

    @property
    def pid(self) -> int:
        """The process ID of the running server, which is the parent of all its other processes."""
        return int((self.directory / "data" / "postmaster.pid").read_text().split()[0])

    def psql(self, sql: str, database: str = "postgres") -> str:
        """Run ``sql`` and return the unformatted output."""
        return self.run("psql", *self._connection_args(database), "-v", "ON_ERROR_STOP=1", "-XAtc", sql).strip()

    def dump(self, database: str) -> str:
        """Return an SQL dump of a database, in the form that ``load`` accepts."""
        lines = self.run("pg_dump", *self._connection_args(database), "--no-owner").splitlines(keepends=True)
        return "".join(line for line in lines if not re.match(r"\\(un)?restrict ", line))  # unknown to older psql

    def load(self, database: str, dump: str) -> None:
        file = self.directory / f"{database}.sql"
        file.write_text(dump)
        self.run("psql", *self._connection_args(database), "-v", "ON_ERROR_STOP=1", "-Xqf", str(file))

    def _connection_args(self, database: str) -> tuple[str, ...]:
        return ("-h", "127.0.0.1", "-p", str(self.port), "-U", "caveau", "-d", database)

    def url(self, database: str, user: str = "caveau", password: str = _PASSWORD, *, host: str = "127.0.0.1") -> str:
        return f"postgres://{user}:{password}@{host}:{self.port}/{database}"

    def create_database(self) -> str:
        """Create a database and return its name."""
        name = f"d{next(_numbers)}"
        self.psql(f"CREATE DATABASE {name}")
        return name


@contextlib.contextmanager
def cluster(place: str | None = None) -> Iterator[Cluster]:
    """Run a server with its files in a new directory under ``place``."""
    require("psql")
    binaries = Path(find("postgres")).resolve().parent
    directory = Path(tempfile.mkdtemp(prefix="caveau-postgresql-", dir=place))
    try:
        server = Cluster(binaries, directory)
        server.create()
        server.start()
        try:
            yield server
        finally:
            server.stop("immediate")
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def _user_exists(name: str) -> bool:
    try:
        pwd.getpwnam(name)
    except KeyError:
        return False
    return True
