"""GnuPG, as a second implementation, decrypts our messages. Unusable keys are rejected."""

import base64
import contextlib
import itertools
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from caveau.common.errors import InvalidRequest
from caveau.storage.encryption.pgp import PgpKey, check_cost, parse_keys
from caveau.tests.support.tools import require
from pysequoia import Tsk


@contextlib.contextmanager
def keyring(home: Path) -> Iterator[None]:
    """Prepare a GnuPG home directory, and stop its agent on exit so that it does not outlive the test."""
    require("gpg", "gpgconf")
    home.chmod(0o700)
    try:
        yield
    finally:
        subprocess.run(["gpgconf", "--homedir", str(home), "--kill", "gpg-agent"], check=True)


@pytest.fixture(scope="module")
def gpg_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    home = tmp_path_factory.mktemp("g")
    with keyring(home):
        for name, algorithm in (("rsa@x.y", "rsa2048"), ("ec@x.y", "future-default")):
            gpg(home, "--passphrase", "", "--quick-gen-key", name, algorithm, "default", "0")
        fingerprint = fingerprints(home)[0]
        gpg(home, "--passphrase", "", "--quick-add-key", fingerprint, "rsa2048", "encr", "0")
        yield home


def gpg(home: Path, *args: str, stdin: bytes = b"") -> bytes:
    argv = ["gpg", "--homedir", str(home), "--batch", "--quiet", *args]
    return subprocess.run(argv, input=stdin, capture_output=True, check=True).stdout


def fingerprints(home: Path) -> list[str]:
    listing = gpg(home, "--list-keys", "--with-colons").decode().splitlines()
    primary = [after for line, after in itertools.pairwise(listing) if line.startswith("pub:")]
    return [line.split(":")[9] for line in primary]


@pytest.mark.parametrize("name", ["rsa@x.y", "ec@x.y"])
def test_gnupg_decrypts(gpg_home: Path, name: str) -> None:
    binary = gpg(gpg_home, "--export", name)
    armoured = gpg(gpg_home, "--armor", "--export", name).decode()
    for text in (base64.encodebytes(binary).decode(), armoured):
        key = PgpKey(text)
        assert key.fingerprint.upper() in fingerprints(gpg_home)
        assert key.fingerprint == key.fingerprint.lower()
        message = key.encrypt(b"share")
        assert b"share" not in message
        assert gpg(gpg_home, "--decrypt", stdin=message) == b"share"


async def test_a_key_that_takes_too_long_is_rejected() -> None:
    key = bytes(Tsk.generate("a@x.y").extract_certificate())
    user_ids = b"".join(b"\xcd\x05%05d" % number for number in range(100_000))
    ordinary, flooded = (base64.b64encode(raw).decode() for raw in (key, key + user_ids))
    await check_cost([ordinary] * 5)
    with pytest.raises(InvalidRequest, match="takes too long"):
        await check_cost([ordinary, flooded])


def test_parse_keys_keeps_the_order() -> None:
    certs = [Tsk.generate(f"{n}@x.y").extract_certificate() for n in "ab"]
    texts = [base64.b64encode(bytes(cert)).decode() for cert in certs]
    assert [key.fingerprint for key in parse_keys(texts)] == [cert.fingerprint for cert in certs]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("x", "error decoding given PGP key: illegal base64 data"),
        ("eHh4", "error parsing given PGP key: "),
        ("-----BEGIN PGP PUBLIC KEY BLOCK-----\nnonsense", "error parsing given PGP key: "),
        ("keybase:someone", "keybase: names must be resolved by the client"),
        ("A" * (1 << 20) + "AAAA", "larger than 1 MiB"),
    ],
)
def test_invalid_keys_are_rejected(text: str, error: str) -> None:
    with pytest.raises(InvalidRequest, match=error) as caught:
        PgpKey(text)
    assert "\n" not in str(caught.value)


def test_key_only_for_signing(tmp_path: Path) -> None:
    with keyring(tmp_path):
        gpg(tmp_path, "--passphrase", "", "--quick-gen-key", "s@x.y", "ed25519", "sign", "0")
        text = gpg(tmp_path, "--armor", "--export", "s@x.y").decode()
    with pytest.raises(InvalidRequest, match="No suitable encryption subkey") as caught:
        PgpKey(text)
    assert "\n" not in str(caught.value)
