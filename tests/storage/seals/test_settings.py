from __future__ import annotations

import pytest
from caveau.storage.seals.sdk import InvalidRequest, Settings


def test_a_required_setting_need_not_have_an_environment_variable():
    assert Settings("safe", {"key": "first"}).required("key") == "first"
    with pytest.raises(InvalidRequest, match=r'^seal "safe" needs key$'):
        Settings("safe", {}).required("key")


@pytest.mark.parametrize(("strip", "token"), [(False, " a\n"), (True, "a")])
def test_white_space_is_removed_only_on_request_and_never_from_a_pin(strip, token):
    settings = Settings("safe", {"token": " a\n", "pin": " 1 "}, strip=strip)
    assert (settings.text("token"), settings.text("pin")) == (token, " 1 ")
