"""PGP keys with many user IDs."""

import base64

from pysequoia import Tsk


def generate_root(api, key):
    return api.call("POST", "sys/generate-root/attempt", {"pgp_key": base64.b64encode(key).decode()})


def test_a_flooded_pgp_key_is_rejected(api):
    user_ids = b"".join(b"\xcd\x05%05d" % number for number in range(100_000))
    body = generate_root(api, bytes(Tsk.generate("a@x.y").extract_certificate()) + user_ids).body
    assert "takes too long" in str(body)


def test_a_pgp_key_with_many_user_ids_is_accepted(api):
    secret = Tsk.generate("a@x.y")
    key = secret.extract_certificate()
    for number in range(20):
        key = key.add_user_id(value=f"{number}@x.y", certifier=secret.certifier())
    assert generate_root(api, bytes(key)).ok
