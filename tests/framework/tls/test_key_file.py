"""A private key reaches OpenSSL without being readable on a disk."""

import os
import ssl
import tempfile
from pathlib import Path

import pytest
from caveau.common.trust import client_context, load_certificate_chain
from caveau.engines.database.servers.mongodb import MongoDb
from caveau.tests.server.conftest import CertificateAuthority


@pytest.fixture(params=["memory", "disk"])
def on_disk(request, monkeypatch, tmp_path_factory):
    """The contents of the temporary directory at each time that OpenSSL has loaded a key."""
    directory, contents, load = tmp_path_factory.mktemp("temporary"), [], ssl.SSLContext.load_cert_chain
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    if request.param == "disk":
        monkeypatch.delattr(os, "memfd_create", raising=False)

    def observe(*arguments, **options):
        load(*arguments, **options)
        contents.append("".join(map(Path.read_text, directory.iterdir())))

    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", observe)
    return contents


def load_directly(pem, password):
    load_certificate_chain(client_context(), pem.encode(), password)


def load_for_mongodb(pem, password):
    url = f"mongodb://127.0.0.1/?tlsCertificateKeyFilePassword={password}"
    MongoDb({"connection_url": url, "tls_certificate_key": pem, "tls_ca": pem})


@pytest.mark.parametrize("load", [load_directly, load_for_mongodb])
@pytest.mark.parametrize("password", ["", "secret"])
def test_a_key_is_not_written_to_a_temporary_file(on_disk, tmp_path, load, password):
    pair = CertificateAuthority(tmp_path).issue("client", password=password.encode())
    key = pair.key.read_text()
    load(key + pair.cert.read_text(), password)
    (contents,) = on_disk
    assert key.splitlines()[-3] not in contents


@pytest.mark.usefixtures("on_disk")
def test_an_unusable_key_is_rejected(tmp_path):
    ca = CertificateAuthority(tmp_path)
    pair = ca.issue("client", password=b"secret")
    for key in ("", pair.key.read_text(), ca.issue("other").key.read_text()):
        with pytest.raises((ssl.SSLError, ValueError)):
            load_directly(pair.cert.read_text() + key, "")
