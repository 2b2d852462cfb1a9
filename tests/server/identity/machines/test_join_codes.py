"""The server's join codes, as the CLI decodes them."""

import pytest
from caveau.cli.errors import CommandError
from caveau.cli.machines.join_code import decode_join_code
from caveau.server.identity.machines.join_codes import ServerCa, encode_join_code
from caveau.tests.server.harness import Server

CODE = encode_join_code("nas", "https://caveau.example", "team/", ServerCa(), "token")


def test_a_code_survives_line_breaks_but_no_truncation():
    decoded = decode_join_code(f"  {CODE[:30]}\r\n  {CODE[30:]}\n")
    assert decoded == ("nas", "https://caveau.example", "team/", "", "", "token", "")
    for length in range(len(CODE)):
        with pytest.raises(CommandError, match=r"incomplete|not a join code"):
            decode_join_code(CODE[:length])


def test_a_code_in_another_format_asks_for_the_matching_client():
    with pytest.raises(CommandError, match="from another release"):
        decode_join_code(CODE.replace("caveau2_", "caveau1_"))


def test_only_a_direct_connection_requires_the_servers_ca_by_default():
    ca = ServerCa("pki/", b"chain", "8200")
    assert ca.for_code("https://pi:8200", "", {}).own_ca == "at-address"
    assert ca.for_code("https://pi", "", {}) == ca.for_code("https://pi:8200", "", {"Via": "1.1 Caddy"}) == ca
    assert ca.for_code("https://pi:8200", "system", {}) == ServerCa()


async def test_the_fingerprint_is_the_same_after_a_renewal():
    server = await Server().start()
    await server.call("update", "sys/mounts/pki", {"type": "pki"})
    await server.call("update", "pki/root/generate/internal", {"common_name": "CA", "key_type": "ec"})
    old = ServerCa("pki/", (await server.call("read", "pki/ca_chain")).body)
    await server.call("update", "pki/root/renew", {"not_after": "2090-01-01T00:00:00Z"})
    new = ServerCa("pki/", (await server.call("read", "pki/ca_chain")).body)
    await server.core.stop()
    assert old != new
    assert old.fingerprint() == new.fingerprint() != ""
