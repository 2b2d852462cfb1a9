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


def test_a_credential_follows_a_reference_and_keeps_a_value_that_only_looks_like_one(monkeypatch, caplog):
    monkeypatch.setenv("KEY", "a\n")
    settings = Settings("safe", {"key": "env://KEY", "pin": "env://hunter2"})
    assert (settings.credential("key"), settings.credential("pin")) == ("a", "env://hunter2")
    assert "the seal's pin names a variable or file that is empty or unreadable" in caplog.text
    assert "hunter2" not in caplog.text
