"""An LDAP directory for tests: a real ``slapd`` with a few users and groups, on free loopback ports.

It also has the Active Directory attributes that logins need: ``userPrincipalName``, ``objectSid`` and ``tokenGroups``.
Active Directory also accepts names such as ``ann@house.example`` in place of a DN, and new passwords in the attribute
``unicodePwd``; `active_directory` translates them.
"""

import contextlib
import datetime
import ipaddress
import socket
import socketserver
import ssl
import subprocess
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from caveau.tests.support.peers import free_port, wait_for_ports
from caveau.tests.support.tools import find
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

BASE = "dc=house,dc=example"
PEOPLE, GROUPS = f"ou=people,{BASE}", f"ou=groups,{BASE}"
READER, READER_PASSWORD = f"cn=reader,{BASE}", "reads"
MANAGER, MANAGER_PASSWORD = f"cn=manager,{BASE}", "manages"
"""An account that may change everything."""

CONFIG = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
include /etc/ldap/schema/dyngroup.schema
attributetype ( 1.2.840.113556.1.4.656 NAME 'userPrincipalName' EQUALITY caseIgnoreMatch
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 SINGLE-VALUE )
attributetype ( 1.2.840.113556.1.4.146 NAME 'objectSid' EQUALITY octetStringMatch
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 SINGLE-VALUE )
attributetype ( 1.2.840.113556.1.4.1301 NAME 'tokenGroups' EQUALITY octetStringMatch
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.40 )
attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' EQUALITY caseIgnoreMatch
  SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 SINGLE-VALUE )
objectclass ( 1.3.6.1.4.1.4203.666.1.1 NAME 'principal' SUP top AUXILIARY
  MAY ( userPrincipalName $ sAMAccountName $ objectSid $ tokenGroups ) )
attributetype ( 2.25.1 NAME 'racfid' SUP name SINGLE-VALUE )
attributetype ( 2.25.2 NAME 'racfPassword' SUP name SINGLE-VALUE )
attributetype ( 2.25.3 NAME 'racfPassPhrase' SUP name SINGLE-VALUE )
attributetype ( 2.25.4 NAME 'racfAttributes' SUP name )
objectclass ( 2.25.0 NAME 'racfUser' SUP top AUXILIARY
  MAY ( racfid $ racfPassword $ racfPassPhrase $ racfAttributes ) )
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload dynlist
TLSCACertificateFile {home}/ca.pem
TLSCertificateFile {home}/server.pem
TLSCertificateKeyFile {home}/server-key.pem
TLSVerifyClient allow
database mdb
suffix "{base}"
rootdn "cn=admin,{base}"
rootpw admin
directory {home}/data
maxsize 10485760
dbnosync
sizelimit size.soft=3 size.hard=soft size.prtotal=unlimited
overlay dynlist
dynlist-attrset groupOfURLs memberURL member+memberOf@groupOfNames*
access to attrs=userPassword by dn.exact="cn=manager,{base}" write by self write by anonymous auth by * none
access to dn.exact="cn=Dev,ou=groups,{base}" by dn.exact="cn=manager,{base}" write by users read by * none
access to * by dn.exact="cn=manager,{base}" write by * read
"""

ENTRIES = f"""
dn: {BASE}
objectClass: domain
dc: house

dn: {PEOPLE}
objectClass: organizationalUnit
ou: people

dn: {GROUPS}
objectClass: organizationalUnit
ou: groups

dn: {READER}
objectClass: applicationProcess
objectClass: simpleSecurityObject
cn: reader
userPassword: {READER_PASSWORD}

dn: {MANAGER}
objectClass: applicationProcess
objectClass: simpleSecurityObject
cn: manager
userPassword: {MANAGER_PASSWORD}

dn: ou=services,{BASE}
objectClass: organizationalUnit
ou: services

dn: uid=one,ou=services,{BASE}
objectClass: account
objectClass: simpleSecurityObject
userPassword: first

dn: uid=two,ou=services,{BASE}
objectClass: account
objectClass: simpleSecurityObject
userPassword: first

dn: uid=three,ou=services,{BASE}
objectClass: account
objectClass: simpleSecurityObject
userPassword: first

dn: uid=ann,{PEOPLE}
objectClass: inetOrgPerson
objectClass: principal
uid: ann
cn: Ann Lee
sn: Lee
userPassword: correct-horse
userPrincipalName: ann@house.example
mail: ann@example.com
sAMAccountName: alee
tokenGroups: S-everyone

dn: uid=bob,{PEOPLE}
objectClass: inetOrgPerson
uid: bob
cn: Bob
sn: Bob
userPassword: bobs

dn: uid=o\\, \\"zoë\\" (*),{PEOPLE}
objectClass: inetOrgPerson
uid: o, "zoë" (*)
cn: Zoë
sn: Zoë
userPassword: zoës

dn: cn=Dev,{GROUPS}
objectClass: groupOfNames
cn: Dev
member: uid=ann,{PEOPLE}

dn: cn=staff,{GROUPS}
objectClass: groupOfNames
cn: staff
member: cn=Dev,{GROUPS}

dn: cn=everyone,{GROUPS}
objectClass: groupOfNames
objectClass: principal
cn: everyone
member: uid=bob,{PEOPLE}
objectSid: S-everyone
"""


@dataclass(frozen=True, slots=True)
class Directory:
    """A running LDAP server. ``ca`` is its CA certificate (PEM), and ``client`` is a client certificate and key that it
    accepts.
    """

    port: int
    tls_port: int
    ca: str
    client: tuple[str, str]
    tls: ssl.SSLContext  # a server context with its certificate

    def restore_reader(self, password: str = READER_PASSWORD) -> None:
        """Reset the password of the READER account, by default to its initial value."""
        self.set_password(READER, password)

    def set_password(self, dn: str, password: str) -> None:
        with self.admin() as admin:
            assert admin.extend.standard.modify_password(dn, new_password=password)

    def admin(self) -> Any:
        """Return an ldap3 connection with administrator permissions."""
        import ldap3

        return ldap3.Connection(ldap3.Server(self.url, get_info=ldap3.NONE), f"cn=admin,{BASE}", "admin")

    @property
    def url(self) -> str:
        return f"ldap://127.0.0.1:{self.port}"

    @property
    def tls_url(self) -> str:
        return f"ldaps://127.0.0.1:{self.tls_port}"


def certificates(address: str) -> dict[str, str]:
    """Return a server certificate for ``address``, its key and its CA certificate as PEM, by file name."""
    ca = _create_certificate("house")
    certificate, key = _to_pem(*_create_certificate("server", ca, address))
    return {"ca.pem": _to_pem(*ca)[0], "server.pem": certificate, "server-key.pem": key}


def _create_certificate(
    name: str, issuer: tuple[x509.Certificate, ec.EllipticCurvePrivateKey] | None = None, address: str = "127.0.0.1"
):
    """Create a certificate for ``address`` and return it with its key. Without ``issuer``, create a self-signed CA."""
    now, key = datetime.datetime.now(datetime.UTC), ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    certificate = (
        x509.CertificateBuilder().subject_name(subject).issuer_name(issuer[0].subject if issuer else subject)
        .public_key(key.public_key()).serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(hours=1)).not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(issuer is None, None), critical=True)
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))]), critical=False)
        .sign(issuer[1] if issuer else key, hashes.SHA256())
    )  # fmt: skip
    return certificate, key


def _to_pem(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey) -> tuple[str, str]:
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return certificate.public_bytes(serialization.Encoding.PEM).decode(), private.decode()


@contextlib.contextmanager
def directory(home: Path) -> Iterator[Directory]:
    """Run ``slapd`` with its files in ``home``."""
    slapd = find("slapd")
    issuer = _create_certificate("house")
    ca, (certificate, key) = _to_pem(*issuer)[0], _to_pem(*_create_certificate("server", issuer))
    for name, text in (("ca.pem", ca), ("server.pem", certificate), ("server-key.pem", key), ("entries.ldif", ENTRIES),
                       ("slapd.conf", CONFIG.format(home=home, base=BASE))):  # fmt: skip
        (home / name).write_text(text)
    (home / "data").mkdir()
    load = [slapd, "-T", "add", "-f", home / "slapd.conf", "-l", home / "entries.ldif"]
    subprocess.run(load, check=True, capture_output=True)
    port, tls_port = free_port(), free_port()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(home / "server.pem", home / "server-key.pem")
    server = Directory(port, tls_port, ca, _to_pem(*_create_certificate("client", issuer)), tls)
    with (home / "log").open("wb") as log:
        process = subprocess.Popen(
            [slapd, "-d", "0", "-f", home / "slapd.conf", "-h", f"{server.url} {server.tls_url}"],
            stdout=log,
            stderr=log,
        )
    try:
        wait_for_ports(process, home / "log", port, tls_port)
        yield server
    finally:
        process.terminate()
        process.wait()


@contextlib.contextmanager
def active_directory(port: int, tls: ssl.SSLContext | None = None) -> Iterator[str]:
    """Run a proxy for the ``slapd`` at ``port`` that imitates Active Directory, and yield its URL.

    A bind as NAME@house.example authenticates the user NAME (``alee`` maps to ``ann``), and a write to ``unicodePwd``
    sets the password.
    """
    from ldap3 import MODIFY_REPLACE
    from ldap3.operation.modify import modify_operation
    from ldap3.protocol.rfc4511 import LDAPMessage
    from pyasn1.codec.ber import decoder, encoder
    from pyasn1.error import PyAsn1Error

    def translate(raw: bytes) -> bytes:
        try:
            message, rest = decoder.decode(raw, asn1Spec=LDAPMessage())
        except PyAsn1Error:  # a search, whose filter it cannot read
            return raw
        if message["protocolOp"].getName() == "bindRequest":
            bind = message["protocolOp"]["bindRequest"]
            name, at, domain = str(bind["name"]).partition("@")
            if at and domain == "house.example":
                bind["name"] = f"uid={'ann' if name == 'alee' else name},{PEOPLE}"
                return encoder.encode(message) + rest
        if message["protocolOp"].getName() == "modifyRequest":
            modify = message["protocolOp"]["modifyRequest"]
            change = modify["changes"][-1]["modification"]
            assert str(change["type"]) == "unicodePwd"
            quoted = bytes(change["vals"][0]).decode("utf-16-le")
            assert quoted[0] == quoted[-1] == '"'
            changes = {"userPassword": [(MODIFY_REPLACE, [quoted[1:-1].encode()])]}
            message["protocolOp"]["modifyRequest"] = modify_operation(str(modify["object"]), changes, None, None)
            return encoder.encode(message) + rest
        return raw

    class Handler(socketserver.BaseRequestHandler):
        def setup(self) -> None:
            if tls is not None:
                self.request = tls.wrap_socket(self.request, server_side=True)

        def finish(self) -> None:
            self.request.close()  # socketserver would close only the socket without TLS

        def handle(self) -> None:
            with socket.create_connection(("127.0.0.1", port)) as server:
                back = threading.Thread(target=self.relay_responses, args=(server,))
                back.start()
                while raw := self.request.recv(1 << 16):
                    server.sendall(translate(raw))
                server.shutdown(socket.SHUT_WR)
                back.join()

        def relay_responses(self, server: socket.socket) -> None:
            with contextlib.suppress(OSError):
                while raw := server.recv(1 << 16):
                    self.request.sendall(raw)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as proxy:
        thread = threading.Thread(target=proxy.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"{'ldaps' if tls else 'ldap'}://127.0.0.1:{proxy.server_address[1]}"
        finally:
            proxy.shutdown()
            thread.join()


@contextlib.contextmanager
def busy_directory() -> Iterator[str]:
    """Run a reachable replica that responds to every bind with "busy", and yield its URL."""
    from ldap3.protocol.rfc4511 import LDAPMessage
    from pyasn1.codec.ber import decoder, encoder

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            while raw := self.request.recv(1 << 16):
                message, _ = decoder.decode(raw, asn1Spec=LDAPMessage())
                if message["protocolOp"].getName() == "bindRequest":
                    busy = b"\x61\x07\x0a\x01\x33\x04\x00\x04\x00"  # resultCode 51, no DN, and no message
                    response = encoder.encode(message["messageID"]) + busy
                    self.request.sendall(bytes([0x30, len(response)]) + response)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.05,))
        thread.start()
        try:
            yield f"ldap://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()
            thread.join()
