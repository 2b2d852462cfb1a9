"""What plugins receive must stay the same across releases, and within what Go can represent."""

import hashlib
from types import SimpleNamespace

from caveau.framework.messages import Lease, Request
from caveau.plugins.proto.backend import Secret
from caveau.plugins.translation import RequestEncoder, encode_lease


async def test_the_pseudonym_of_a_token_does_not_change():
    client = SimpleNamespace(accessor="accessor", display_name="", entity_id="")
    args = await RequestEncoder("m/", "t", "acc").encode(Request("read", "", None, client=client), "read", "")
    assert args.request.client_token == hashlib.sha256(b"\x62\x02m/\x6a\x01t\x72\x03acc" + b"accessor").hexdigest()[:40]


def test_a_duration_beyond_the_range_of_go_is_capped():
    secret = Secret.decode(encode_lease(Lease("secret"), increment=10**12).encode())
    assert secret.lease_options.increment == 2**63 - 1
