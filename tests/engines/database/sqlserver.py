"""A fake Microsoft SQL Server that implements the parts of the protocol and of T-SQL that the plugin needs.

The protocol is MS-TDS 7.4. A client sends a login and then SQL batches, and the server responds with tokens. With TLS,
the handshake is sent inside TDS packets, and afterwards all packets are sent inside TLS.
"""

import re
import socket
import socketserver
import ssl
import struct
import threading
from contextlib import suppress

_TOKEN = re.compile(r"\[(?P<name>(?:[^\]]|\]\])*)\]|N?'(?P<text>(?:[^']|'')*)'|\w+|\S")
_MASTER = "master"
_DEADLOCK = 1205
_REQUIRED_PERMISSIONS = {
    "LOGIN": "ALTER ANY LOGIN", "USER": "ALTER ANY USER", "KILL": "ALTER ANY CONNECTION", "GRANT": "CONTROL SCHEMA",
}  # fmt: skip
"""The permission that a statement requires, by its first or second word."""
_DATABASE_PERMISSIONS = {"ALTER ANY USER", "CONTROL SCHEMA"}


class SqlError(Exception):
    def __init__(self, number: int, message: str) -> None:
        super().__init__(message)
        self.number = number


class Session(socketserver.BaseRequestHandler):
    """One connection."""

    server: SqlServer
    tls: ssl.SSLObject | None = None
    user, database = "", _MASTER

    def setup(self) -> None:
        self.number = self.request.fileno()
        self.logins, self.users = self.server.logins, self.server.users
        self.before: tuple[dict, dict] = {}, {}  # the state at the start of the transaction

    def handle(self) -> None:
        with suppress(ConnectionError, EOFError, ssl.SSLError):
            while True:
                match self.receive():
                    case 0x12, _:
                        self.greet()
                    case 0x10, message:
                        self.log_in(message)
                    case 0x01, message:
                        self.batch(message[struct.unpack_from("<I", message)[0] :].decode("utf-16-le"))
                    case 0x0E, message:
                        self.transaction(*struct.unpack_from("<H", message, struct.unpack_from("<I", message)[0]))

    def finish(self) -> None:
        self.server.sessions.pop(self.number, None)

    # Packets

    def receive(self) -> tuple[int, bytes]:
        message, last = b"", 0
        while not last:
            kind, last, size = struct.unpack(">BBH4x", self.read(8))
            message += self.read(size - 8)
        return kind, message

    def send(self, message: bytes, kind: int = 0x04) -> None:
        packet = struct.pack(">BBHHBB", kind, 1, len(message) + 8, 0, 1, 0) + message
        if self.tls:
            self.tls.write(packet)
            packet = self.outgoing.read()
        self.request.sendall(packet)

    def read(self, size: int) -> bytes:
        data = b""
        while len(data) < size:
            if self.tls is None:
                data += self.request.recv(size - len(data)) or self.end()
                continue
            try:
                data += self.tls.read(size - len(data))
            except ssl.SSLWantReadError:
                self.incoming.write(self.request.recv(65536) or self.end())
        return data

    def end(self) -> bytes:
        raise EOFError

    # Messages

    def greet(self) -> None:
        """Handle PRELOGIN, and perform the TLS handshake if the server has a TLS context."""
        context = self.server.context
        version, encryption = struct.pack(">BHHBHHB", 0, 11, 6, 1, 17, 1, 0xFF), b"\1" if context else b"\2"
        self.send(version + bytes([16, 0, 0, 0, 0, 0]) + encryption)
        if context is None:
            return
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls, finished = context.wrap_bio(self.incoming, self.outgoing, server_side=True), False
        while not finished:
            self.incoming.write(self.receive()[1])
            with suppress(ssl.SSLWantReadError):
                tls.do_handshake()
                finished = True
            self.send(self.outgoing.read(), 0x12)
        self.tls = tls

    def log_in(self, message: bytes) -> None:
        def field(number: int) -> bytes:
            start, length = struct.unpack_from("<HH", message, 36 + 4 * number)
            return message[start : start + 2 * length]

        self.user, database = field(1).decode("utf-16-le"), field(8).decode("utf-16-le") or _MASTER
        self.server.attempts.append(self.user)
        mixed = [byte ^ 0xA5 for byte in field(2)]
        password = bytes(byte >> 4 | (byte & 15) << 4 for byte in mixed).decode("utf-16-le")
        if password not in (self.server.logins.get(self.user), self.server.users.get((database, self.user))):
            self.send(_error(18456, f"Login failed for user '{self.user}'.") + _done(2))
            self.end()
        self.database = database
        self.server.sessions[self.number] = self
        product = b"\1\x74\0\0\4" + _short("Microsoft SQL Server") + bytes([16, 0, 0, 0])
        acknowledgement = b"\xad" + struct.pack("<H", len(product)) + product
        self.send(_change(1, _short(database), _short(_MASTER)) + acknowledgement + _done())

    def batch(self, text: str) -> None:
        """Run a SQL batch, and send its rows or its error."""
        self.server.batches.append(text)
        try:
            rows = self.run(text)
        except SqlError as error:
            if error.number == _DEADLOCK:  # a deadlock rolls back the transaction
                self.logins, self.users = self.server.logins, self.server.users
            self.send(_error(error.number, str(error)) + _done(2))
            return
        if rows is None:
            self.send(_done())
            return
        column = struct.pack("<HIHBH5s", 1, 0, 0, 0xE7, 256, b"\x09\x04\xd0\0\x34") + _short("name")
        cells = b"".join(b"\xd1" + struct.pack("<H", 2 * len(row)) + row.encode("utf-16-le") for row in rows)
        self.send(b"\x81" + column + cells + _done(0x10, len(rows)))

    def has_permission(self, permission: str) -> bool:
        """Return whether the client has a permission in the current database.

        Root users have no database-level permissions in master.
        """
        in_scope = self.database != _MASTER or permission not in _DATABASE_PERMISSIONS
        return in_scope and permission in self.server.permissions.get(self.user, ())

    def sees_users(self) -> bool:
        return self.has_permission("ALTER ANY USER") or self.has_permission("VIEW ANY DEFINITION")

    def transaction(self, kind: int) -> None:
        """Begin, commit or roll back a transaction, depending on the request type ``kind``."""
        server, number = self.server, struct.pack("<BQ", 8, 1)
        if kind == 5:  # begin; other sessions do not see the changes until the commit
            self.before = dict(server.logins), dict(server.users)
            self.logins, self.users = map(dict, self.before)
            self.send(_change(8, number, b"\0") + _done())
            return
        if kind == 7:  # commit; the other is a rollback
            _merge(server.logins, self.before[0], self.logins)
            _merge(server.users, self.before[1], self.users)
        self.logins, self.users = server.logins, server.users
        self.send(_change(kind + 2, b"\0", number) + _done())

    def run(self, batch: str) -> list[str] | None:
        """Run a batch, and return its rows."""
        server, values, shape = self.server, [], []
        for token in _TOKEN.finditer(batch):
            if token["name"] is not None:
                values.append(token["name"].replace("]]", "]"))
                shape.append("[]")
            elif token["text"] is not None:
                values.append(token["text"].replace("''", "'"))
                shape.append("''")
            else:
                shape.append(token[0])
        name = values[0] if values else ""
        for word in shape[:2]:
            if word in _REQUIRED_PERMISSIONS and not self.has_permission(_REQUIRED_PERMISSIONS[word]):
                raise SqlError(15247, "User does not have permission to perform this action.")
        if "WITH PASSWORD" in batch and not _is_complex(values[-1]):
            raise SqlError(15118, "Password validation failed. The password does not meet the policy requirements.")
        user = self.database, name
        match " ".join(shape):
            case "SELECT name FROM sys . server_principals WHERE name = ''":
                return [login for login in self.logins if login == name and self.has_permission("ALTER ANY LOGIN")]
            case "SELECT name FROM sys . database_principals WHERE name = ''":
                return [name for key in self.users if key == user and self.sees_users()]
            case text if text.startswith("SELECT name FROM sys . database_principals WHERE sid = SUSER_SID ( '' )"):
                permitted = "fn_my_permissions" not in text or self.has_permission(values[2])
                return [name for key in self.users if key == user and permitted and self.sees_users()]
            case "SELECT session_id FROM sys . dm_exec_sessions WHERE original_login_name = ''":
                seen = server.sessions if self.has_permission("VIEW SERVER STATE") else {self.number: self}
                return [str(number) for number, session in seen.items() if session.user == name]
            case text if text.startswith("SELECT name FROM sys . databases WHERE HAS_DBACCESS ( name ) = 1"):
                return [_MASTER, "shop"]
            case "USE []" | "USE shop":
                self.database = name or "shop"
            case "ALTER LOGIN [] DISABLE" | "ALTER LOGIN [] WITH PASSWORD = ''" if name in self.logins:
                self.logins[name] = values[-1]
            case "CREATE LOGIN [] WITH PASSWORD = ''" if name not in self.logins:
                self.logins[name] = values[1]
            case "DROP LOGIN []" if name in self.logins:
                if any(session.user == name for session in server.sessions.values()):
                    raise SqlError(15434, f"Could not drop login '{name}' as the user is currently logged in.")
                del self.logins[name]
            case "CREATE USER [] FOR LOGIN []":
                self.users[user] = ""
            case "CREATE USER [] WITH PASSWORD = ''":
                self.users[user] = values[1]
            case "ALTER USER [] WITH PASSWORD = ''" if user in self.users:
                self.users[user] = values[1]
            case "REVOKE CONNECT FROM []" if user in self.users:
                self.users[user] = ""
            case "DROP USER []" if user in self.users:
                del self.users[user]
            case "GRANT SELECT , INSERT ON SCHEMA : : dbo TO []" if user in self.users:
                pass
            case text if text.startswith("KILL "):
                server.sessions.pop(int(text[5:])).request.shutdown(socket.SHUT_RDWR)
            case text if re.match(r"(CREATE|ALTER|DROP) (LOGIN|USER)", text):
                raise SqlError(15151, f"Cannot alter the user '{name}', because it does not exist.")
            case _:
                raise SqlError(102, f"Incorrect syntax near '{name}'.")
        return None


def _merge(shared: dict, before: dict, changed: dict) -> None:
    """Apply the changes of a transaction to the shared state."""
    for name in before.keys() - changed.keys():
        shared.pop(name, None)
    shared.update({name: value for name, value in changed.items() if name not in before or before[name] != value})


def _is_complex(password: str) -> bool:
    """Check the Windows password policy, which SQL Server applies to logins by default."""
    kinds = ("[a-z]", "[A-Z]", "[0-9]", "[^a-zA-Z0-9]")
    return len(password) >= 8 and sum(bool(re.search(kind, password)) for kind in kinds) >= 3


def _short(text: str) -> bytes:
    """Encode a string with a one-byte length (B_VARCHAR)."""
    return bytes([len(text)]) + text.encode("utf-16-le")


def _change(kind: int, new: bytes, old: bytes) -> bytes:
    """Encode an ENVCHANGE token."""
    return b"\xe3" + struct.pack("<HB", 1 + len(new) + len(old), kind) + new + old


def _error(number: int, message: str) -> bytes:
    """Encode an ERROR token."""
    body = struct.pack("<IBBH", number, 1, 14, len(message)) + message.encode("utf-16-le")
    body += _short("server") + _short("") + struct.pack("<I", 1)
    return b"\xaa" + struct.pack("<H", len(body)) + body


def _done(status: int = 0, rows: int = 0) -> bytes:
    """Encode a DONE token."""
    return b"\xfd" + struct.pack("<HHQ", status, 0, rows)


class SqlServer(socketserver.ThreadingTCPServer):
    """A server with the databases master and shop. It uses TLS if ``context`` is given."""

    daemon_threads = True
    block_on_close = False

    def __init__(self, context: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Session)
        self.port, self.context = self.server_address[1], context
        self.logins = {"root": "First-root"}  # with their passwords
        self.users = {("shop", "owner"): "First-root"}  # by database and name; users mapped to logins have no password
        # The permissions that the documentation grants to root users. Without them, the real server hides other users
        # or denies access.
        on_server = {"ALTER ANY LOGIN", "ALTER ANY CONNECTION", "VIEW SERVER STATE"}
        self.permissions = {"root": on_server | _DATABASE_PERMISSIONS, "owner": _DATABASE_PERMISSIONS}
        self.sessions: dict[int, Session] = {}
        self.batches: list[str] = []
        self.attempts: list[str] = []  # the users who tried to log in

    def __enter__(self) -> SqlServer:
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def settings(self, query: str = "", username: str = "root") -> dict[str, str]:
        url = f"sqlserver://{{{{username}}}}:{{{{password}}}}@127.0.0.1:{self.port}?{query}"
        return {"connection_url": url, "username": username, "password": "First-root"}
