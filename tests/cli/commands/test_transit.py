"""``caveau transit`` and ``bao transit``, each against the same real server."""

import base64
import shlex
from pathlib import Path

import pytest
from caveau.cli.http.client import Client
from caveau.cli.http.settings import Settings
from caveau.cli.http.transport import parse_address
from caveau.tests.support.peers import Server
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from ..conftest import Runner

pytestmark = pytest.mark.peer

AES = base64.b64encode(bytes(range(32))).decode()  # random ones may contain WHO
AES_128 = base64.b64encode(bytes(range(16))).decode()
LINES = """
import
import cli/keys/WHO
import cli/keys/WHO xx
import cli/keys/WHO AES
import cli/keys/WHO AES
import cli/keys/WHO-short SHORT
import cli/keys/WHO-short SHORT type=aes128-gcm96 exportable=true
import-version
import-version cli/keys/WHO AES
import-version cli/keys/WHO SHORT
import-version cli/keys/WHO-none AES
import keys/WHO AES
import nowhere/keys/WHO AES
import cli/WHO AES
import cli/keys/WHO/ AES
import cli/keys/a/WHO AES
import /cli/keys/WHO-slash AES
import cli/keys/WHO-file @aes
import cli/keys/WHO-lines @lines
import cli/keys/WHO-none @nosuchfile
import cli/keys/WHO-none @binary
import cli/keys/WHO-none -
import cli/keys/WHO-pair @pair type=ed25519
import cli/keys/WHO-pair-2 @pair type=rsa-2048
import cli/keys/WHO-none AES nonsense
import -zzz cli/keys/WHO AES
import -format=json cli/keys/WHO AES
"""


@pytest.fixture(scope="module")
def client(server: Server) -> Client:
    client = Client(Settings(parse_address(server.address), token=server.token))
    client.write("sys/mounts/cli", {"type": "transit"})
    return client


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    pair = ed25519.Ed25519PrivateKey.generate().private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / "aes").write_text(AES)
    (tmp_path / "lines").write_text(f"{AES[:20]}\n{AES[20:]}\n")
    (tmp_path / "binary").write_bytes(b"\xff\xfe")
    (tmp_path / "pair").write_text(base64.b64encode(pair).decode())
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.slow
@pytest.mark.usefixtures("client", "at_server", "files")
def test_the_output_equals_that_of_openbao(caveau: Runner, bao: Runner) -> None:
    """The command lines run in order, because later ones depend on earlier ones."""
    for line in filter(None, LINES.split("\n")):
        words = line.replace("AES", AES).replace("SHORT", AES_128)
        ours, theirs = (
            runner("transit", *shlex.split(words.replace("WHO", prefix)))
            for runner, prefix in ((caveau, "we"), (bao, "they"))
        )
        assert (ours.code, ours.out) == (theirs.code, theirs.out), (line, ours.err, theirs.err)
        assert bool(ours.err) == bool(theirs.err), line


@pytest.mark.usefixtures("at_server", "files")
def test_the_imported_key_matches_the_input(caveau: Runner, client: Client) -> None:
    result = caveau("transit", "import", "cli/keys/arrives", "@lines", "exportable=true")
    assert (result.code, result.err) == (0, "")
    exported = client.read("cli/export/encryption-key/arrives")
    assert exported is not None
    assert exported["data"]["keys"] == {"1": AES}


@pytest.mark.usefixtures("client", "at_server")
def test_a_key_in_a_file_as_windows_saves_it(caveau: Runner, files: Path) -> None:
    (files / "saved").write_text(f"{AES} \r\n", encoding="utf-16")
    assert caveau("transit", "import", "cli/keys/saved", "@saved").code == 0
    (files / "empty").write_text("\n")
    result = caveau("transit", "import", "cli/keys/empty", "@empty")
    assert (result.code, result.err) == (1, "the source key material is empty\n")


@pytest.mark.usefixtures("client", "at_server", "files")
def test_the_key_is_wrapped_with_the_given_hash_function(caveau: Runner) -> None:
    """``bao`` always wraps with SHA256, whichever hash is given, so its server rejects the key."""
    assert caveau("transit", "import", "cli/keys/hash", "@aes", "hash_function=SHA512").code == 0


@pytest.mark.usefixtures("client", "at_server", "files")
def test_the_key_is_not_in_messages(caveau: Runner) -> None:
    result = caveau("transit", "import", "cli/keys/secret", f"{AES[:-1]}!")
    assert result.code == 1
    assert AES[:20] not in result.out + result.err
