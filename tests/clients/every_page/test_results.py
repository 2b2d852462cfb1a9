"""What the user has typed or been shown once is not lost, and what has changed or been revoked is not shown."""

import pytest
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow

_ENDED = "Your session has expired or was revoked."
# The page's clock runs a hundred times faster for everything that it repeats within a minute.
_FAST_INTERVALS = """const nativeInterval = setInterval;
    window.setInterval = (task, delay) => nativeInterval(task, delay <= 60000 ? delay / 100 : delay);"""


def text(ui):
    return ui.probe("content")[0]


@pytest.fixture
def token(ui):
    """An administrator's token, with which a new tab is logged in."""
    token = ui.api.token("admin")
    with ui.page.in_new_tab():
        ui.prepare_tab()
        ui.page.run_before_each_page(f"if (window.probe) {{ localStorage['caveau-token'] = '{token}' }}")
        ui.page.run_before_each_page(_FAST_INTERVALS)
        yield token


def test_an_open_secret_goes_when_its_session_is_revoked(ui, token):
    ui.open("secrets/secret/wifi")
    assert "secret/data/wifi" in text(ui)
    ui.api.write("auth/token/revoke", {"token": token})
    ui.page.wait_for_text(_ENDED)
    assert "secret/data/wifi" not in ui.page.run("return document.body.textContent")


def test_a_result_outlasts_its_session_until_the_user_leaves_it(ui, token):
    ui.open("machines/approle/nas", "New join code")
    ui.probe("press", "Create code")
    ui.api.write("auth/token/revoke", {"token": token})
    until(lambda: ui.page.run("return !localStorage['caveau-token']"))
    ui.probe("settle")
    assert "Paste this code at the prompt." in text(ui)
    ui.probe("press", "Close")
    ui.page.wait_for_text(_ENDED)


def test_a_dialog_above_a_result_is_current(ui):
    ui.api.write(f"sys/grants/group/id/{ui.ids['children']}", {"grants": {"secret/bank": "reader"}})
    ui.open("share/secret/bank", "Create link")
    ui.probe("press", "Share with a user or group")
    ui.probe("press", "Remove the access of children (group) to secret/bank")
    ui.probe("press", "Remove access")
    assert not any(name.startswith("Remove") for name in ui.probe("buttons"))
    ui.probe("press", "Close")
    assert "It works only once" in text(ui)


def test_a_search_forgets_a_deleted_secret(ui):
    for name in ("gone", "golf"):
        ui.api.write(f"secret/data/{name}", {"data": {"a": "b"}})
    ui.open("secrets/secret/gone")
    ui.page.run("""const field = document.querySelector('[type=search]');
        field.value = 'go';
        field.dispatchEvent(new Event('input'))""")
    until(lambda: "2 secrets" in text(ui) and "searching" not in text(ui))
    ui.probe("press", "Delete")
    ui.probe("press", "Delete")
    assert ("1 secret" in text(ui), "gone" in text(ui)) == (True, False)


def test_the_fingerprint_follows_the_default_issuer(ui):
    issuer = ui.api.write("pki2/root/generate/internal", {"common_name": "next", "key_type": "ec"}).data["issuer_id"]
    ui.open("authority/pki2/")
    fingerprint = "return document.querySelector('.fingerprint').innerText"
    before = ui.page.run(fingerprint)
    ui.probe("press", "Set as default")
    if ui.page.run("return Boolean(document.querySelector('dialog form'))"):
        ui.probe("submit", 0, [])
    assert (ui.api.read("pki2/config/issuers")["default"], ui.page.run(fingerprint) != before) == (issuer, True)


@pytest.mark.parametrize("is_from_cli", [False, True])
def test_a_link_shows_the_fields_that_were_shared(ui, is_from_cli):
    values = {"data": "first", "metadata": "second"}
    ui.api.write("secret/data/lookalike", {"data": values})
    request = ("GET", "secret/data/lookalike") if is_from_cli else ("POST", "sys/wrapping/wrap", values)
    token = ui.api.require(*request, X_Vault_Wrap_TTL="1h").body["wrap_info"]["token"]
    ui.open(f"open/{token}/0", "View secret")
    ui.probe("reveal")
    assert text(ui).split()[-4:] == ["data", "first", "metadata", "second"]


def test_enter_starts_a_new_line_in_a_hidden_value_that_has_several(ui):
    ui.api.write("secret/data/lines", {"data": {"key": "old\nlines"}})
    ui.open("secrets/secret/lines", "Edit")
    ui.page.run("document.querySelectorAll('.entry textarea')[1].focus()")
    ui.page.press("a", "Enter", "b")
    ui.probe("press", "Save")
    assert ui.api.read("secret/data/lines")["data"] == {"key": "a\nb"}


@pytest.mark.parametrize(("label", "button"), [("Plaintext", "Decrypt"), ("Ciphertext", "Encrypt")])
def test_the_wrong_button_does_not_erase_the_text(ui, label, button):
    ui.open("encryption")
    ui.page.fill(label, "typed")
    ui.probe("press", button)
    assert "typed" in ui.probe("content")


def test_a_protected_application_keeps_its_upstream(ui):
    ui.api.write("identity/oidc/client/sonarr", {"protected_address": "https://sonarr.a.example"})
    ui.open("applications/sonarr")
    ui.page.fill("Upstream", "nas:8989")
    ui.page.run("document.querySelector('[placeholder$=\":8080\"]').form.requestSubmit()")
    ui.page.wait_for_text("reverse_proxy http://nas:8989")
    ui.open("applications/sonarr")
    assert "reverse_proxy http://nas:8989" in text(ui)
