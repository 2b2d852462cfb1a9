"""A backup is never restored as another type of key."""

from base64 import b64decode, b64encode

import pytest

pytestmark = pytest.mark.slow


def test_a_backup_of_an_ml_dsa_key_is_not_restored_as_a_cmac_key(api):
    api.write("sys/mounts/transit", {"type": "transit"})
    api.write("transit/keys/mac", {"type": "aes256-cmac", "exportable": True, "allow_plaintext_backup": True})
    backup = api.call("GET", "transit/backup/mac").data["backup"]
    assert api.call("POST", "transit/restore/same", {"backup": backup}).ok
    # OpenBao stores the seed and the public key of mldsa-65 under the same type number.
    signing_key = b64decode(backup).replace(b'"public_key":""', b'"public_key":"cHVibGlj"')
    assert api.call("POST", "transit/restore/other", {"backup": b64encode(signing_key).decode()}).status == 400
