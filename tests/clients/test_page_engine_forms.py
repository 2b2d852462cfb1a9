"""The forms that the web UI generates from an engine's OpenAPI document."""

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


def test_add_never_replaces_an_item(page, client, name, open_engine):
    open_engine("database", shop={"db_name": "shop", "creation_statements": ["SELECT 1;"]})
    page.click("Add to Roles")
    page.fill("Name", " shop")
    page.fill("DB name", "other")
    page.click("Save")
    page.wait_for_text("This name is already taken.")
    page.fill("Name", "my shop")
    page.click("Save")
    page.wait_for_text("This name is not allowed.")
    page.fill("Name", "other")
    page.click("Save")
    page.wait_for_text("other saved.")
    assert client.read(f"{name}/roles/shop")["data"]["db_name"] == "shop"


def test_an_edit_keeps_a_change_that_was_made_elsewhere(page, client, name, open_engine):
    role = {"key_type": "ca", "allow_user_certificates": True}
    open_engine("ssh", ops=role | {"allowed_users": "ann,ben"})
    page.click("Edit ops")
    page.fill("Default user", "ann")
    client.write_data(f"{name}/roles/ops", data=role | {"allowed_users": "ann"})
    page.click("Save")
    page.wait_for_text("ops saved.")
    stored = client.read(f"{name}/roles/ops")["data"]
    assert (stored["default_user"], stored["allowed_users"]) == ("ann", "ann")


def test_deleting_a_connection_names_its_roles(page, client, name, open_engine):
    open_engine("database", reader={"db_name": "shop"}, unrelated={"db_name": "other"})
    url = "postgresql://{{username}}:{{password}}@127.0.0.1:1/shop"
    connection = {"plugin_name": "postgresql-database-plugin", "connection_url": url, "username": "a", "password": "b"}
    client.write_data(f"{name}/config/shop", data=connection | {"verify_connection": False})
    page.run("location.reload()")
    page.click("Delete shop")
    page.wait_for_text("The role reader, with 0 leases")
    assert "The role unrelated" not in page.text


def test_a_mount_at_an_awkward_path_is_tuned_and_tuned_back(page, client):
    page.click("Engines")
    page.click("Enable a secrets engine")
    page.fill("Path", " /a#100%/")
    page.click("Enable")
    for description in ("changed", ""):
        page.fill("Description", description)
        page.click("Save")
        page.wait_for_text("Saved.")
        assert client.sys.list_mounted_secrets_engines()["data"]["a#100%/"]["description"] == description
    client.sys.disable_secrets_engine("a#100%")  # the other tests use the same server
