import json

import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.offline.adoption.old_keys import parse_shares

SHARES = [bytes([number]) * 33 for number in (1, 2)]
HEX = [share.hex() for share in SHARES]


@pytest.mark.parametrize(
    "text",
    [
        "\n".join(HEX),
        f"\r\n{HEX[0]}  \r\n\r\n{HEX[1].upper()}\r\n",
        f"Unseal Key 1: {HEX[0]}\nUnseal Key 2: {HEX[1]}\n\nInitial Root Token: hvs.abc\n\nVault initialized.",
        f"Key 1: {HEX[0]}\nKey 2: {HEX[1]}",
        json.dumps({"unseal_keys_b64": [], "unseal_keys_hex": HEX, "root_token": "x"}),
        json.dumps({"keys": HEX}),
        json.dumps(HEX),
    ],
)
def test_common_key_file_formats_are_parsed(text: str) -> None:
    assert parse_shares(text) == SHARES


def test_a_pgp_encrypted_key_is_reported_without_printing_it() -> None:
    with pytest.raises(InvalidRequest, match="PGP") as caught:
        parse_shares("wcBMA" + "A" * 200 + "===")
    assert "wcBMA" not in str(caught.value)
