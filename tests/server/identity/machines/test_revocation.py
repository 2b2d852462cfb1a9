"""What is revoked with a machine's credential, or with the issuer of a join code."""

from caveau.tests.support.machines import add, log_in, unwrap
from caveau.tests.support.webhooks import WATCH


def test_offboarding_ends_unused_join_codes_but_not_joined_hosts(api):
    api.policy("admin", {"*": ["create", "read", "update"]})
    ada = api.log_in("ada", token_policies=["admin"])
    unused, joined = add(api, "nas", ada["client_token"]), unwrap(api, add(api, "pi", ada["client_token"]))
    of_another = add(api, "tv")
    api.write(f"identity/entity/id/{ada['entity_id']}/offboard")
    assert log_in(api, joined)
    assert unwrap(api, of_another).ok
    assert not unwrap(api, unused).ok


def test_only_a_code_with_revoke_ends_the_webhook_and_the_tokens_of_an_old_role_id(api, webhook_settings):
    api.write("sys/policies/acl/watch", {"policy": WATCH})
    tokens = {name: log_in(api, unwrap(api, add(api, name, policies=["watch"]))) for name in ("nas", "pi")}
    api.write("sys/events/webhooks/nas", webhook_settings, tokens["nas"])
    api.write("auth/approle/role/pi/role-id", {"role_id": "new"})

    def survivors(revoke):
        for name in tokens:
            api.write(f"identity/machine/{name}/join-code", {"revoke": revoke})
        return api.read("sys/events/webhooks/nas")["enabled"], api.accepts(tokens["pi"])

    assert all(survivors(revoke=False))
    for survives in survivors(revoke=True):
        assert not survives
