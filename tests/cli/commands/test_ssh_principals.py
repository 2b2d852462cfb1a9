"""The principals that ``caveau ssh HOST -l ACCOUNT`` requests."""

import getpass

import pytest
from cryptography.hazmat.primitives.serialization import load_ssh_public_identity

pytestmark = pytest.mark.slow


@pytest.fixture
def principals(api, cli, tmp_path):
    def sign(allowed):
        api.write("ssh/roles/people", {"key_type": "ca", "allow_user_certificates": True, "allowed_users": allowed})
        flags = "-mode=ca", "-role=people", "-public-key-path=key.pub", "-no-exec", "-field=signed_key"
        certificate = cli("ssh", *flags, "localhost", "-l", "shared").stdout.encode()
        return load_ssh_public_identity(certificate).valid_principals if certificate else []

    api.write("sys/mounts/ssh", {"type": "ssh"})
    (tmp_path / "key.pub").write_text(api.write("ssh/config/ca", {"key_type": "ssh-ed25519"}).data["public_key"])
    return sign


def test_a_certificate_is_valid_only_for_the_requested_account(principals):
    assert principals("shared") == [b"shared"]
    assert principals("stranger") == []
    assert principals("*") == [b"shared"]


def test_a_role_for_personal_names_still_signs_for_a_shared_account(principals):
    assert principals(getpass.getuser()) == [getpass.getuser().encode()]
