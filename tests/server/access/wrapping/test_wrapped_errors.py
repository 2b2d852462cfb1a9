"""An error response that was to be wrapped has no secret."""

import pytest

pytestmark = pytest.mark.slow


def test_a_wrapped_batch(api):
    api.write("sys/mounts/transit", {"type": "transit"})
    valid, invalid = api.write("transit/encrypt/k", {"plaintext": "c2VjcmV0"}).data, {"ciphertext": "invalid"}

    def decrypt(*items, **headers):
        reply = api.call("POST", "transit/decrypt/k", {"batch_input": items}, **headers)
        assert reply.status == 400
        return reply

    assert "c2VjcmV0" not in str(decrypt(valid, invalid, X_Vault_Wrap_TTL="60").body)
    assert decrypt(valid, invalid).data["batch_results"][0]["plaintext"] == "c2VjcmV0"
    assert decrypt(invalid, X_Vault_Wrap_TTL="60").data["batch_results"][0]["error"]
    api.write("secret/data/a", {"data": {"a": "b"}})
    api.require("DELETE", "secret/data/a")
    deleted = api.call("GET", "secret/data/a", X_Vault_Wrap_TTL="60")
    assert (deleted.status, deleted.data["metadata"]["version"]) == (404, 1)
