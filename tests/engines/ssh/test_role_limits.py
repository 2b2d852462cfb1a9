"""The default user and the lifetime of an SSH role are enforced."""

import pytest

pytestmark = pytest.mark.slow


def test_ssh_roles(api):
    api.write("sys/mounts/ssh", {"type": "ssh"})
    request = {"public_key": api.write("ssh/config/ca", {"key_type": "ed25519"}).data["public_key"]}
    role = {"key_type": "ca", "allow_user_certificates": True, "allow_empty_principals": True}
    api.write("ssh/roles/anyone", role | {"default_user_template": True})
    api.write("ssh/roles/own", role | {"default_user_template": True, "default_user": "{{identity.entity.name}}"})
    api.write("ssh/sign/anyone", request)
    assert not api.call("POST", "ssh/sign/own", request).ok

    def otp_lifetime(**settings):
        api.write("ssh/roles/otp", {"key_type": "otp", "default_user": "ann", "cidr_list": "192.0.2.0/24", **settings})
        return api.write("ssh/creds/otp", {"ip": "192.0.2.1"}).body["lease_duration"]

    assert otp_lifetime(ttl="", max_ttl="") == 32 * 86400
    assert otp_lifetime(max_ttl="1m") <= 60
    api.write("sys/mounts/ssh/tune", {"default_lease_ttl": "5m"})
    assert otp_lifetime(ttl="24h") == 300
