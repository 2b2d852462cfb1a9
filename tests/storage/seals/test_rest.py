"""The fields and the CA bundle that the clients of all cloud key services share."""

import pytest
from caveau.common.errors import InvalidRequest, StoreError
from caveau.storage.seals import rest


@pytest.mark.parametrize(("response", "problem"), [
    ({}, "is missing plaintext"),
    ({"plaintext": 7}, "is missing plaintext"),
    ({"plaintext": "not base64!"}, "plaintext is not in base64"),
])  # fmt: skip
def test_a_response_without_a_usable_value_is_reported(response, problem):
    with pytest.raises(StoreError, match=problem):
        rest.bytes_field(response, "plaintext")


def test_an_unreadable_ca_bundle_is_reported(monkeypatch, tmp_path):
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "none.pem"))
    with pytest.raises(InvalidRequest, match=r"AWS_CA_BUNDLE in the environment cannot be used: .*No such file"):
        rest.Transport().create_client("AWS_CA_BUNDLE")
