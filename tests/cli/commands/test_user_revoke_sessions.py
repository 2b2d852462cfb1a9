"""The exit code of ``user revoke-sessions``."""


def test_revoking_sessions_succeeds_only_if_the_user_is_logged_out(api, cli):
    api.policy("desk", {"identity/entity/*": ["read", "update"]})
    api.policy("revoker", {"auth/token/revoke-accessor": ["update"]})

    def revoke(*policies):
        ann = api.log_in("ann", token_type="batch")
        api.write(f"identity/entity/id/{ann['entity_id']}", {"name": "ann"})
        result = cli("user", "revoke-sessions", "-all", "ann", token=api.token(*policies))
        return result.returncode, api.accepts(ann["client_token"])

    api.write("identity/entity", {"name": "bob"})
    assert cli("user", "revoke-sessions", "-all", "bob", token=api.token("desk")).returncode == 0
    assert revoke("desk", "revoker") == (0, False)
    result = revoke("desk")
    assert result == (2, True)
