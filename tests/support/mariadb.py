"""A MariaDB server for tests (or MySQL, if that is installed), on loopback and in a temporary directory."""

import contextlib
import ssl
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pymysql
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import free_port, wait_for_start
from caveau.tests.support.tools import find, require

_PASSWORD = "secret-of-the-database"


@dataclass(frozen=True, slots=True)
class MariaDb:
    """A running server. ``authority`` is the CA that issues the server and client certificates."""

    port: int
    authority: CertificateAuthority
    is_mysql: bool

    @property
    def settings(self) -> dict[str, str]:
        """The connection configuration for the database engine."""
        url = f"{{{{username}}}}:{{{{password}}}}@tcp(127.0.0.1:{self.port})/"
        return {"connection_url": url, "username": "caveau", "password": _PASSWORD}

    def connect(
        self, user: str = "caveau", password: str = _PASSWORD, tls: ssl.SSLContext | None = None
    ) -> pymysql.Connection[Any]:
        """Open a connection. Raises pymysql.OperationalError on failure."""
        return pymysql.connect(host="127.0.0.1", port=self.port, user=user, password=password, ssl=tls)

    def login(self, *user: Any) -> None:
        """Connect with the arguments of ``connect``, then disconnect. Raises pymysql.OperationalError on failure."""
        self.connect(*user).close()


@contextlib.contextmanager
def mariadb(*arguments: str) -> Iterator[MariaDb]:
    """Run a server, with additional command-line arguments."""
    binary = find("mysqld")
    is_mysql = Path(binary).resolve().name == "mysqld"  # MariaDB installs it as a symlink.
    install = binary if is_mysql else find("mariadb-install-db")
    require("my_print_defaults")  # It is in a separate package.
    with tempfile.TemporaryDirectory(prefix="caveau-mariadb-") as name:
        home, server = Path(name), MariaDb(free_port(), CertificateAuthority(Path(name)), is_mysql)
        server_cert = server.authority.issue("server")
        # A server that starts deletes the temporary tables in its tmpdir, including those of another server.
        options = ["--user=root", f"--datadir={home}/data", f"--tmpdir={home}"]
        options += ["--mysqlx=OFF"] if is_mysql else ["--innodb-log-file-size=4M"]
        init_options = (
            ["--initialize-insecure"] if is_mysql else ["--skip-test-db", "--auth-root-authentication-method=normal"]
        )
        installed = subprocess.run([install, "--no-defaults", *options, *init_options], capture_output=True, text=True)
        if installed.returncode:
            raise RuntimeError(f"MariaDB could not create its data directory:\n{installed.stdout}{installed.stderr}")
        (home / "init.sql").write_text(
            f"CREATE USER caveau@'%' IDENTIFIED BY '{_PASSWORD}';\nGRANT ALL ON *.* TO caveau@'%' WITH GRANT OPTION;\n"
        )
        log = home / "log"
        with log.open("wb") as out:
            process = subprocess.Popen(
                [binary, "--no-defaults", *options, *arguments, f"--port={server.port}", "--bind-address=127.0.0.1",
                 f"--socket={home}/socket", f"--pid-file={home}/pid", f"--init-file={home}/init.sql",
                 f"--ssl-ca={server.authority.pem}", f"--ssl-cert={server_cert.cert}", f"--ssl-key={server_cert.key}",
                 "--skip-name-resolve", "--innodb-buffer-pool-size=16M", "--innodb-flush-log-at-trx-commit=0"],
                stdout=out, stderr=out, stdin=subprocess.DEVNULL,
            )  # fmt: skip
        try:
            _wait_until_ready(server, process, log)
            yield server
        finally:
            process.kill()
            process.wait()


def _wait_until_ready(server: MariaDb, process: subprocess.Popen[bytes], log: Path) -> None:
    wait_for_start(process, log, lambda: server.login() or True, ignoring=pymysql.Error)
