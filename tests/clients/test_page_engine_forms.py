"""The forms that the web UI generates from an engine's OpenAPI document."""

from __future__ import annotations

import pytest

pytestmark = pytest.mark.slow


@pytest.fixture
def open_engine(page, client, name):
    """A function that enables a secrets engine at the path ``name``, writes its roles and opens its page."""

    def enable(engine_type: str, **roles: dict) -> None:
        client.sys.enable_secrets_engine(engine_type, name)
        for role, settings in roles.items():
            client.write_data(f"{name}/roles/{role}", data=settings)
        page.run("location.hash = arguments[0]", f"#/engines/secret/{name}/")

    yield enable
    client.sys.disable_secrets_engine(name)


def test_required_fields_come_first_and_choices_are_lists(page, accessible, client, name, open_engine):
    open_engine("ssh")
    page.click("Add to Roles")
    page.fill("Name", "old")
    labels = page.run("return [...document.querySelectorAll('dialog label')].map((label) => label.textContent)")
    assert labels[:2] == ["Name", "Key type"]
    page.choose("otp", within="Key type")
    page.fill("Default user", "ann")
    accessible()
    page.click("Save")
    page.wait_for_text("old saved.")
    assert client.read(f"{name}/roles/old")["data"]["key_type"] == "otp"


def test_a_choice_can_be_changed_back_to_its_default(page, client, name, open_engine):
    open_engine("database", shop={"db_name": "shop", "credential_type": "rsa_private_key"})
    page.click("Edit shop")
    page.choose("password (default)")
    page.click("Save")
    page.wait_for_text("shop saved.")
    assert client.read(f"{name}/roles/shop")["data"]["credential_type"] == "password"


def test_multi_line_statements_survive_editing(page, client, name, open_engine):
    create, grant = 'CREATE ROLE "{{name}}"\n\n  LOGIN;', 'GRANT app\n  TO "{{name}}";'
    open_engine("database", shop={"db_name": "shop", "creation_statements": [create, "SELECT 1;", grant]})
    page.click("Edit shop")
    page.fill("Creation statements", create.replace("LOGIN", "LOGIN INHERIT"))
    page.fill("Creation statements (2)", "")
    page.click("Add an item to Creation statements")
    page.fill("Creation statements (4)", "SELECT\n  2;")
    page.click("Save")
    page.wait_for_text("shop saved.")
    statements = client.read(f"{name}/roles/shop")["data"]["creation_statements"]
    assert statements == [create.replace("LOGIN", "LOGIN INHERIT"), grant, "SELECT\n  2;"]


def test_a_text_keeps_its_line_breaks_in_any_field(page, client, name, open_engine):
    open_engine("ssh", ops={"key_type": "ca", "allow_user_certificates": True, "key_id_format": "one\ntwo"})
    page.click("Edit ops")
    page.fill("Key ID format", "one\nthree")
    page.click("Save")
    page.wait_for_text("ops saved.")
    assert client.read(f"{name}/roles/ops")["data"]["key_id_format"] == "one\nthree"


def test_a_warning_about_saved_settings_stays_until_it_is_dismissed(page, accessible, open_engine):
    open_engine("ldap")
    page.click("Configure")
    page.fill("URL", "ldap://127.0.0.1:1")
    page.fill("Binddn", "cn=caveau")
    page.click("Save")
    page.wait_for_text("the test of the directory failed")
    accessible()
    page.click("Dismiss")
