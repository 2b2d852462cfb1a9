"""A fake Cassandra cluster that implements the parts of the protocol and of CQL that the plugin needs.

It speaks version 4 of the CQL binary protocol. Each message has a 9-byte header that ends with its opcode and length.
"""

import re
import socketserver
import struct
import threading
from contextlib import suppress

_STARTUP, _READY, _AUTHENTICATE, _OPTIONS, _SUPPORTED, _QUERY, _RESULT = 1, 2, 3, 5, 6, 7, 8
_REGISTER, _AUTH_RESPONSE, _AUTH_SUCCESS = 11, 15, 16
_BAD_CREDENTIALS, _SYNTAX, _UNAUTHORIZED, _INVALID = 0x0100, 0x2000, 0x2100, 0x2200
_QUORUM = 4
_QUOTED = "'((?:[^']|'')*)'"


class CqlError(Exception):
    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class Session(socketserver.StreamRequestHandler):
    """One connection."""

    server: Cassandra

    def handle(self) -> None:
        with suppress(ConnectionError):
            while header := self.rfile.read(9):
                stream, kind, length = struct.unpack(">2xhBI", header)
                body = self.rfile.read(length)
                try:
                    kind, body = self.handle_frame(kind, body)
                except CqlError as error:
                    kind, body = 0, struct.pack(">I", error.code) + _encode_string(str(error))
                self.wfile.write(struct.pack(">BBhBI", 0x84, 0, stream, kind, len(body)) + body)

    def handle_frame(self, kind: int, body: bytes) -> tuple[int, bytes]:
        """Handle a request frame, and return the opcode and body of the response."""
        match kind:
            case 5:
                versions = _encode_string("CQL_VERSION") + struct.pack(">H", 1) + _encode_string("3.4.7")
                return _SUPPORTED, struct.pack(">H", 2) + versions + _encode_string("COMPRESSION") + struct.pack(
                    ">H", 0
                )
            case 1:
                return _AUTHENTICATE, _encode_string("org.apache.cassandra.auth.PasswordAuthenticator")
            case 15:
                _, name, password = body[4:].decode().split("\0")
                if self.server.replicas[0].get(name) != password:
                    raise CqlError(_BAD_CREDENTIALS, "Provided username and/or password are incorrect")
                return _AUTH_SUCCESS, struct.pack(">i", -1)
            case 7:
                (length,) = struct.unpack_from(">I", body)
                (level,) = struct.unpack_from(">H", body, 4 + length)
                query = body[4 : 4 + length].decode()
                if " FROM system." in query:  # the driver looks for the hosts of the cluster
                    return _RESULT, _encode_rows("cluster_name", ["one"] if ".local" in query else [])
                return _RESULT, _encode_rows("role", self.server.run(query, 2 if level == _QUORUM else 1))
            case 11:
                return _READY, b""
        raise AssertionError(kind)


class Cassandra(socketserver.ThreadingTCPServer):
    """A cluster whose ``replicas`` each map user names to passwords.

    Like the real one, it checks only the first replica for whether a user exists, and then writes to all. A query reads
    as many replicas as its consistency level requires.
    """

    daemon_threads = True
    block_on_close = False

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Session)
        self.replicas: list[dict[str, str]] = [{"root": "hunter2"} for _ in range(3)]
        self.statements: list[str] = []
        self.limited_permissions = False
        """Whether the root user may only create, alter and drop roles, and grant them permissions."""

    @property
    def settings(self) -> dict[str, object]:
        return {
            "hosts": "127.0.0.1", "port": self.server_address[1], "username": "root", "password": "hunter2",
            "tls": False, "protocol_version": 4,
        }  # fmt: skip

    def __enter__(self) -> Cassandra:
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def run(self, statement: str, replica_count: int) -> list[str]:
        """Run a statement, and return the only column of its result."""
        self.statements.append(statement)
        for pattern, run in (
            (f"CREATE USER {_QUOTED} WITH PASSWORD {_QUOTED} NOSUPERUSER", self.create),
            (f"ALTER USER {_QUOTED} WITH PASSWORD {_QUOTED}", self.alter),
            (f"DROP USER {_QUOTED}", self.drop),
            (f"SELECT role FROM system_auth.roles WHERE role = {_QUOTED}", lambda name: self.read(name, replica_count)),
            ("SELECT role FROM system_auth.roles LIMIT 1", lambda: self.read("root", replica_count)),
            (f"LIST ROLES OF {_QUOTED}", self.roles),
        ):
            if match := re.fullmatch(pattern, statement.strip()):
                return run(*(group.replace("''", "'") for group in match.groups())) or []
        raise CqlError(_SYNTAX, f"line 1:0 no viable alternative at input '{statement[:20]}' ([{statement}]...)")

    def read(self, name: str, replica_count: int) -> list[str]:
        if self.limited_permissions:
            raise CqlError(
                _UNAUTHORIZED, "User root has no SELECT permission on <table system_auth.roles> or any of its parents"
            )
        return self.find(name, replica_count)

    def roles(self, name: str) -> list[str]:
        if not self.find(name):
            raise CqlError(_INVALID, f"<role {name}> doesn't exist")
        raise CqlError(_UNAUTHORIZED, f"You are not authorized to view roles granted to {name} ")

    def find(self, name: str, replica_count: int = 1) -> list[str]:
        """Return ``[name]`` if one of the first ``replica_count`` replicas has the user, and otherwise an empty
        list.
        """
        return [name] if any(name in replica for replica in self.replicas[:replica_count]) else []

    def create(self, name: str, password: str) -> None:
        if self.find(name):
            raise CqlError(_INVALID, f"{name} already exists")
        self.write(name, password)

    def alter(self, name: str, password: str) -> None:
        if not self.find(name):
            raise CqlError(_INVALID, f"{name} doesn't exist")
        self.write(name, password)

    def drop(self, name: str) -> None:
        if not self.find(name):
            raise CqlError(_INVALID, f"{name} doesn't exist")
        for replica in self.replicas:
            replica.pop(name, None)

    def write(self, name: str, password: str) -> None:
        for replica in self.replicas:
            replica[name] = password


def _encode_string(text: str) -> bytes:
    return struct.pack(">H", len(text.encode())) + text.encode()


def _encode_rows(name: str, values: list[str]) -> bytes:
    """Encode a result with one text column."""
    column = _encode_string("system_auth") + _encode_string("roles") + _encode_string(name) + struct.pack(">H", 0x0D)
    cells = b"".join(struct.pack(">I", len(value.encode())) + value.encode() for value in values)
    return struct.pack(">III", 2, 1, 1) + column + struct.pack(">I", len(values)) + cells
