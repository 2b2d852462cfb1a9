"""Which passkeys work after a user has lost their phone."""

import pytest
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator
from caveau.tests.support.second_factors import add_passkey, passkey_login, start_login, user_with_passkey


@pytest.fixture
def device(api):
    api.write("identity/passkey/config", {"origins": [ORIGIN]})
    return Authenticator()


def test_a_lost_phone_reaches_the_passkey_of_an_earlier_entity(api, device):
    first = user_with_passkey(api, device)["entity_id"]
    alias = f"identity/entity-alias/id/{api.read(f'identity/entity/id/{first}')['aliases'][0]['id']}"
    second = api.write("identity/entity").data["id"]
    api.write(alias, {"canonical_id": second})
    api.write(f"identity/entity/id/{second}/lost-phone")
    api.write(alias, {"canonical_id": first})
    assert not passkey_login(api, device).ok


def test_a_new_passkey_works_after_a_lost_phone(api, device):
    api.write(f"identity/entity/id/{user_with_passkey(api, device)['entity_id']}/lost-phone")
    add_passkey(api, start_login(api)["client_token"], new_device := Authenticator())
    assert passkey_login(api, new_device).auth["client_token"]
