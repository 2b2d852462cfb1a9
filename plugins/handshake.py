"""The handshake of HashiCorp's go-plugin library, with automatic mutual TLS.

The server generates a certificate for each start, and passes it in the plugin's environment. The plugin prints a line
with its socket and its own certificate. Each side then trusts only the other's certificate.
"""

import base64
import binascii
import datetime
import logging
import os
import ssl
from collections.abc import Mapping
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.x509.oid import ExtendedKeyUsageOID

from .. import VAULT_VERSION
from ..common.clock import system_datetime
from ..common.records import record_class
from ..common.trust import load_certificate_chain
from ..framework.tls.certificates import alternative_names, builder, common_name, key_pem, new_key
from .errors import PluginNotStarted
from .spec import Kind, PluginSpec

_MAGIC_COOKIES: Mapping[Kind, tuple[str, str]] = {
    "secret": ("VAULT_BACKEND_PLUGIN", "6669da05-b1c8-4f49-97d9-c8e5bed98e20"),
    "auth": ("VAULT_BACKEND_PLUGIN", "6669da05-b1c8-4f49-97d9-c8e5bed98e20"),
    "database": ("VAULT_DATABASE_PLUGIN", "926a0820-aea2-be28-51d6-83cdf00e8edb"),
}
"""The environment variable that tells a binary that it was started as a plugin, and not by hand."""
_PROTOCOL_VERSIONS: Mapping[Kind, str] = {"secret": "3,4,5", "auth": "3,4,5", "database": "5,6"}
_INHERITED_VARIABLES = (
    "PATH", "HOME", "USER", "LANG", "LC_ALL", "TZ", "SSL_CERT_FILE", "SSL_CERT_DIR", "NO_PROXY", "no_proxy",
)  # fmt: skip
_PROXY_VARIABLES = ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy")
_log = logging.getLogger(__name__)
TLS_SERVER_NAME = "localhost"  # go-plugin expects it in both certificates
REBUILD_ADVICE = "Use a release for Vault 1.12 or later, or rebuild it with the current Vault SDK and API modules"


@record_class(frozen=True, slots=True)
class Credentials:
    """The server's certificate for one start of a plugin, and its key, in PEM format."""

    certificate: bytes
    key: bytes

    @classmethod
    def generate(cls) -> Credentials:
        """Generate a key and a self-signed certificate for mutual TLS with plugins."""
        key, name = new_key(), common_name(TLS_SERVER_NAME)
        not_before = system_datetime() - datetime.timedelta(hours=1)
        certificate = (
            builder(name, name, key.public_key(), not_before, not_before + datetime.timedelta(days=365 * 30))
            .add_extension(alternative_names([TLS_SERVER_NAME]), critical=False)
            .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
            .add_extension(
                x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]),
                critical=False,
            )
            .sign(key, hashes.SHA256())
        )
        return cls(certificate.public_bytes(serialization.Encoding.PEM), key_pem(key))

    def tls_contexts(self, plugin_certificate: bytes) -> tuple[ssl.SSLContext, ssl.SSLContext]:
        """Return the contexts for connecting to the plugin and for accepting its connections, given its certificate in
        DER format. This blocks on file I/O. Raises ssl.SSLError."""
        return self._tls_context(plugin_certificate, server=False), self._tls_context(plugin_certificate, server=True)

    def _tls_context(self, plugin_certificate: bytes, *, server: bool) -> ssl.SSLContext:
        """Create a mutual TLS context for HTTP/2 that trusts only ``plugin_certificate``."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.verify_mode = ssl.CERT_REQUIRED
        context.load_verify_locations(cadata=plugin_certificate)
        load_certificate_chain(context, self.certificate + self.key)
        context.set_alpn_protocols(["h2"])
        return context


@record_class(frozen=True, slots=True)
class Handshake:
    """The first line that a plugin prints: where it listens, and its certificate in DER format."""

    network: str
    address: str
    certificate: bytes

    @classmethod
    def parse(cls, line: bytes, spec: PluginSpec) -> Handshake:
        """Parse ``1|VERSION|NETWORK|ADDRESS|PROTOCOL|CERTIFICATE``. Raises PluginNotStarted."""
        parts = line.decode(errors="replace").strip().split("|")
        if len(parts) < 4 or parts[0] != "1":
            raise PluginNotStarted(f"the plugin {spec.name} did not send a valid plugin handshake")
        version, network, address = parts[1:4]
        protocol = parts[4] if len(parts) > 4 else "netrpc"  # the first versions of go-plugin had no other
        if protocol != "grpc" or version not in _PROTOCOL_VERSIONS[spec.kind].split(","):
            raise PluginNotStarted(
                f"the plugin {spec.name} is not of type {spec.kind}, or was built for a version of Vault "
                f"that is too old: it speaks version {version[:20]} of the protocol {protocol[:20]}. "
                f"{REBUILD_ADVICE}"
            )
        try:
            certificate = base64.b64decode(parts[5] + "=" * (-len(parts[5]) % 4), validate=True)
        except IndexError, binascii.Error:
            certificate = b""
        if not certificate:
            raise PluginNotStarted(
                f"the plugin {spec.name} was built for a version of Vault that is too old: it has no TLS. "
                + REBUILD_ADVICE
            )
        return cls(network, address, certificate)


def plugin_environment(spec: PluginSpec, credentials: Credentials, socket_directory: str) -> dict[str, str]:
    """Build a plugin's environment. Of the server's variables, it inherits only a few that hold no secrets."""
    variables = {name: os.environ[name] for name in _INHERITED_VARIABLES if name in os.environ}
    variables |= {
        name: url for name in _PROXY_VARIABLES if (url := os.environ.get(name)) and not urlsplit(url).password
    }
    variables["TMPDIR"] = socket_directory
    variables |= {name: value for name, _, value in (entry.partition("=") for entry in spec.environment)}
    for name in _PROXY_VARIABLES:
        if os.environ.get(name) and not {name.upper(), name.lower()} & variables.keys():
            _log.warning("a plugin connects directly, because %s has a password: register it with that variable", name)
    cookie_name, cookie_value = _MAGIC_COOKIES[spec.kind]
    return variables | {
        cookie_name: cookie_value,
        "PLUGIN_PROTOCOL_VERSIONS": _PROTOCOL_VERSIONS[spec.kind],
        "PLUGIN_CLIENT_CERT": credentials.certificate.decode(),
        "PLUGIN_UNIX_SOCKET_DIR": socket_directory,
        "VAULT_PLUGIN_AUTOMTLS_ENABLED": "true",
        "VAULT_PLUGIN_METADATA_MODE": "false",
        "VAULT_VERSION": VAULT_VERSION,
    }
