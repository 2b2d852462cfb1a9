"""The KMIP seal, tested against the PyKMIP server."""

import contextlib
import os
import socket
import ssl
import threading
import warnings
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from caveau.common.errors import InvalidRequest
from caveau.storage.seals.kmip import KmipSeal
from caveau.storage.seals.kmip_request import Connection
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.support.peers import REFUSING_ADDRESS
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from kmip.core.enums import CryptographicAlgorithm, CryptographicUsageMask, Operation, State
from kmip.core.exceptions import ConnectionClosed
from kmip.core.messages.contents import ProtocolVersion
from kmip.core.policy import policies
from kmip.pie.objects import SymmetricKey
from kmip.services.server.engine import KmipEngine
from kmip.services.server.session import KmipSession

from .conformance import ROOT_KEY, Conformance
from .fake_kms import KmsFixture, serve_fixed_response

pytestmark = [
    pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning"),
]  # caused by the PyKMIP server


class Session(KmipSession):
    """A session that ends when its connection breaks. PyKMIP would retry forever, and log errors into other tests."""

    def _handle_message_loop(self) -> None:
        try:
            super()._handle_message_loop()
        except OSError as error:
            raise ConnectionClosed from error


@contextlib.contextmanager
def serve_kmip(engine: KmipEngine, context: ssl.SSLContext) -> Iterator[str]:
    """Serve ``engine`` over TLS, and yield its HOST:PORT."""

    def accept() -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, address = listener.accept()
                secure = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
                Session(engine, secure, address, "test", enable_tls_client_auth=False).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=accept, daemon=True)
        thread.start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
        listener.shutdown(socket.SHUT_RDWR)
        thread.join(10)


def new_key(engine: KmipEngine, owner: str) -> str:
    uses = [CryptographicUsageMask.ENCRYPT, CryptographicUsageMask.DECRYPT]
    key = SymmetricKey(CryptographicAlgorithm.AES, 256, os.urandom(32), uses)
    key.state, key._owner = State.ACTIVE, owner
    session = engine._data_store_session_factory()
    session.add(key)
    session.commit()
    return str(key.unique_identifier)


@pytest.fixture(scope="session")
def kms(tmp_path_factory: pytest.TempPathFactory) -> Iterator[KmsFixture]:
    folder: Path = tmp_path_factory.mktemp("kmip")
    authority = CertificateAuthority(folder)
    with warnings.catch_warnings(action="ignore"):  # The server also loads deprecated ciphers.
        engine = KmipEngine(policies, str(folder / "keys.db"))
    server, client, stranger = (authority.issue(name) for name in ("kmip", "caveau", "stranger"))
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=str(authority.pem))
    context.verify_mode = ssl.CERT_REQUIRED
    context.load_cert_chain(server.cert, server.key)
    with (
        serve_kmip(engine, context) as address,
        serve_fixed_response(b"\x42\x00\x7b\x01\x00\x00\x00\x80half", context) as truncating,
    ):
        yield KmsFixture(
            seal="kmip",
            config={
                "endpoint": address,
                "kms_key_id": new_key(engine, "caveau"),
                "client_cert": str(client.cert),
                "client_key": str(client.key),
                "ca_cert": str(authority.pem),
            },
            other_key={"kms_key_id": new_key(engine, "caveau")},
            failures={
                "returned PERMISSION_DENIED": {"client_cert": str(stranger.cert), "client_key": str(stranger.key)},
                f"{REFUSING_ADDRESS} cannot be reached: .*refused": {"endpoint": REFUSING_ADDRESS},
                "cannot be reached: .*expected 128, received 4": {"endpoint": truncating},
                "certificate is not valid for 'elsewhere'": {"server_name": "elsewhere"},
            },
        )


class TestKmip(Conformance):
    pass


def test_before_version_1_4_the_tag_is_sent_as_part_of_the_ciphertext(monkeypatch):
    """PyKMIP's server does not implement AES-GCM for these versions, so the test plays the server."""
    cipher = AESGCM(os.urandom(32))

    def respond(_, operation, request):
        if operation is Operation.DISCOVER_VERSIONS:
            return SimpleNamespace(protocol_versions=[ProtocolVersion(1, 2)])
        run = cipher.encrypt if operation is Operation.ENCRYPT else cipher.decrypt
        return SimpleNamespace(data=run(request.iv_counter_nonce, request.data, None), auth_tag=None)

    monkeypatch.setattr(Connection, "_request", respond)
    connection = Connection(None)
    assert connection.decrypt("1", connection.encrypt("1", ROOT_KEY)) == ROOT_KEY


@pytest.mark.parametrize(("changed", "problem"), [
    ({"encrypt_alg": "RSA_OAEP_SHA256"}, "encrypt_alg must be AES_GCM"),
    ({"client_key": ""}, "needs client_key"),
    ({"ca_cert": "/none.pem"}, "No such file"),
])  # fmt: skip
def test_invalid_settings_are_reported(changed, problem):
    valid = {"endpoint": REFUSING_ADDRESS, "kms_key_id": "1", "client_cert": "/none.pem", "client_key": "/none.pem"}
    with pytest.raises(InvalidRequest, match=problem):
        KmipSeal.from_config(valid | changed)
