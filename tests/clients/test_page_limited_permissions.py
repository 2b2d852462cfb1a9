"""The web UI guides users with limited permissions to what they can access."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

import hvac
import pytest
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

from .conftest import log_in, log_out

pytestmark = pytest.mark.slow

HAS_LABEL_JS = "return document.querySelector(`[aria-label='${arguments[0]}']`) !== null"


@pytest.fixture(autouse=True)
def clean_up(client) -> Iterator[None]:
    yield
    client.sys.disable_secrets_engine("flat")  # the other tests use the same server
    client.sys.disable_secrets_engine("badges")
    for policy in ("flat-guest", "flat-hall", "flat-safe"):
        client.sys.delete_policy(policy)
    client.delete("sys/namespaces/club")
    client.delete("sys/namespaces/orchard")  # A separate namespace, because deleting one takes a moment.


def test_permissions_deep_in_a_mount_are_discovered(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/rooms/hall/wifi", data={"data": {"username": "guests"}})
    client.write_data("flat/data/keys/cellar", data={"data": {"username": "owner"}})
    client.write_data("flat/data/rooms/safe", data={"data": {"username": "owner"}})
    rules = """
        path "flat/data/rooms/hall/wifi" { capabilities = ["read"] }
        path "flat/data/lodgers/ben/*" { capabilities = ["create", "read"] }
        path "flat/data/notices/*" { capabilities = ["read"] }
        path "flat/metadata/keys/" { capabilities = ["list"] }
    """
    client.sys.create_or_update_policy("lodger", rules)
    token = client.auth.token.create(policies=["lodger"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.wait_for_text("flat/rooms/hall")
    chromium.click("Secrets")
    chromium.click("flat")
    chromium.click("rooms")
    chromium.click("hall")
    assert "safe" not in chromium.text
    until(lambda: "Loading…" not in chromium.text)
    accessible()
    chromium.click("wifi")
    chromium.wait_for_text("guests")
    chromium.run("location.hash = '#/secrets/flat/notices/'")
    chromium.wait_for_text("Enter the name of a secret to open it.")
    chromium.run("location.hash = '#/secrets/flat/keys/'")
    chromium.wait_for_text("cellar")
    assert not chromium.run(HAS_LABEL_JS, "Copy the password of cellar")
    chromium.click("Dashboard")
    chromium.click("New secret")
    chromium.fill("Name", "bike")
    chromium.click("Next")
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.wait_for_text("bike saved.")
    assert client.read("flat/data/lodgers/ben/bike")["data"]["data"] == {"username": "ben"}


def test_write_only_and_issue_only_access(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/letters/rent", data={"data": {"username": "owner"}})
    client.sys.enable_secrets_engine("pki", path="badges")
    client.write_data("badges/root/generate/internal", data={"common_name": "Badges", "key_type": "ec"})
    client.write_data("badges/roles/guests", data={"allow_any_name": True, "key_type": "ec", "ttl": "1h"})
    rules = """
        path "flat/data/letters/*" { capabilities = ["create", "update"] }
        path "badges/issue/guests" { capabilities = ["update"] }
    """
    client.sys.create_or_update_policy("sender", rules)
    token = client.auth.token.create(policies=["sender"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.wait_for_text("You can create secrets, but not read them")
    chromium.click("New secret")
    chromium.fill("Name", "rent")
    chromium.click("Next")
    chromium.fill("Value", "ben")
    accessible()
    chromium.click("Save")
    chromium.wait_for_text("A secret named rent already exists.")
    assert client.read("flat/data/letters/rent")["data"]["data"] == {"username": "owner"}
    chromium.run("document.querySelector('main [type=checkbox]').click()")
    chromium.click("Save")
    chromium.wait_for_text("rent saved.")
    assert client.read("flat/data/letters/rent")["data"]["data"] == {"username": "ben"}

    chromium.click("Certificates")
    chromium.click("New certificate")
    chromium.fill("Host name", "ben.home.arpa")
    chromium.click("Issue certificate")
    chromium.wait_for_text("The certificate for ben.home.arpa is ready.")
    chromium.click("Download private key")


def test_write_only_grant_and_update_only_policy(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/letters/rent", data={"data": {"username": "owner"}})
    log_in(chromium, page_server)
    chromium.click("Users")
    chromium.click("Add user")
    chromium.fill("Username", "ida")
    chromium.fill("Password", "of the guests")
    chromium.choose("write-only", within="Access level")
    chromium.choose("flat", within="Mount")
    chromium.fill("Folder or secret", "letters")
    chromium.click("Add")
    chromium.wait_for_text("Password: of the guests")
    ida = hvac.Client(url=page_server.address)
    ida.auth.userpass.login("ida", "of the guests")
    log_in(chromium, replace(page_server, token=ida.token))
    chromium.click("New secret")
    chromium.fill("Name", "key")
    chromium.click("Next")
    chromium.fill("Value", "ida")
    chromium.click("Save")
    chromium.wait_for_text("key saved.")
    assert client.read("flat/data/letters/key")["data"]["data"] == {"username": "ida"}
    with pytest.raises(hvac.exceptions.Forbidden):
        ida.read("flat/data/letters/key")
    ida.adapter.close()
    entity = client.read("identity/entity/name/ida")["data"]["id"]
    client.delete(f"identity/entity/id/{entity}")
    client.delete("auth/userpass/users/ida")

    client.sys.create_or_update_policy("renewer", 'path "flat/data/letters/*" { capabilities = ["update"] }')
    token = client.auth.token.create(policies=["renewer"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.run("location.hash = '#/secrets/flat/letters/rant'")
    chromium.wait_for_text("You can overwrite this secret if it exists")
    accessible()
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.wait_for_text("There is no secret named rant, and you only have permission to overwrite existing secrets.")
    chromium.run("window.confirm = () => true; location.hash = '#/secrets/flat/letters/rent'")
    chromium.wait_for_text("rent")
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.wait_for_text("rent saved.")
    assert client.read("flat/data/letters/rent")["data"]["data"] == {"username": "ben"}


def test_whether_a_secret_exists_decides_what_is_offered(chromium, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/rent", data={"data": {"username": "owner"}})

    def visit(path: str, *capabilities: str) -> None:
        rule = {"capabilities": ["read", *capabilities]}
        client.sys.create_or_update_policy("some", {"path": {"flat/data/*": rule}})
        token = client.auth.token.create(policies=["some"])["auth"]["client_token"]
        log_in(chromium, replace(page_server, token=token))
        chromium.run("location.hash = arguments[0]", f"#/secrets/flat/{path}")

    visit("rent", "create")
    chromium.wait_for_text("owner")
    assert "Edit" not in chromium.text
    visit("new", "create")
    chromium.wait_for_text("This secret does not exist yet.")
    chromium.click("Save")
    chromium.wait_for_text("new saved.")
    visit("rent", "update")
    chromium.click("Edit")
    chromium.wait_for_text("You can edit the values of this secret, but you cannot rename it.")
    visit("other", "update")
    chromium.wait_for_text("This secret does not exist\n")


def test_action_revoked_while_editing_is_denied_and_hidden(chromium, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/rent", data={"data": {"username": "owner"}})
    client.sys.create_or_update_policy("some", 'path "flat/data/*" { capabilities = ["read", "update"] }')
    token = client.auth.token.create(policies=["some"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.run("location.hash = '#/secrets/flat/rent'")
    chromium.click("Edit")
    client.sys.create_or_update_policy("some", 'path "flat/data/*" { capabilities = ["read"] }')
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.wait_for_text("You do not have permission to update flat/data/rent.")
    chromium.click("Cancel")
    chromium.wait_for_text("owner")
    until(lambda: "Edit" not in chromium.text)


def test_wildcard_rule_prompts_for_a_secret_name(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/hall/wifi", data={"data": {"username": "guests"}})
    client.sys.create_or_update_policy("all-wifi", 'path "flat/data/+/wifi" { capabilities = ["read"] }')
    token = client.auth.token.create(policies=["all-wifi"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.wait_for_text("To open a secret, enter its name.")
    accessible()
    chromium.fill("Name", "hall/wifi")
    chromium.click("Open")
    chromium.wait_for_text("guests")


def test_access_to_a_single_secret(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    for name in ("hall/wifi", "hall/safe", "hall/door"):
        client.write_data(f"flat/data/{name}", data={"data": {"username": f"of {name}"}})
    log_in(chromium, page_server)
    chromium.click("Users")
    chromium.click("Add user")
    chromium.fill("Username", "lea")
    chromium.fill("Password", "of the guests")
    chromium.choose("read-only", within="Access level")
    chromium.choose("flat", within="Mount")
    chromium.fill("Folder or secret", "hall/wifi")
    chromium.wait_for_text("The grant applies only to this secret.")
    accessible()
    chromium.click("Add")
    chromium.wait_for_text("Password: of the guests")
    lea = hvac.Client(url=page_server.address)
    lea.auth.userpass.login("lea", "of the guests")
    log_in(chromium, replace(page_server, token=lea.token))
    chromium.click("Secrets")
    chromium.click("flat")
    chromium.click("hall")
    chromium.click("wifi")
    chromium.wait_for_text("of hall/wifi")
    assert "safe" not in chromium.text

    log_in(chromium, page_server)
    chromium.run("location.hash = '#/secrets/flat/hall/door'")
    chromium.click("Manage access to this secret")
    chromium.click("Cancel")
    chromium.run("location.hash = '#/share/flat/hall/door'")
    chromium.click("Share with a user or group")
    chromium.choose("lea", within="User or group")
    chromium.click("Grant access")
    chromium.wait_for_text("lea now has access to flat/hall/door.")
    assert lea.read("flat/data/hall/door")["data"]["data"] == {"username": "of hall/door"}
    assert lea.list("flat/metadata/hall")["data"]["keys"] == ["door", "wifi"]
    chromium.click("Users")
    chromium.click("lea")
    chromium.click("Remove access to flat/hall/wifi")
    until(lambda: "flat/hall/wifi" not in chromium.text)
    with pytest.raises(hvac.exceptions.Forbidden):
        lea.read("flat/data/hall/wifi")
    lea.adapter.close()
    entity = client.read("identity/entity/name/lea")["data"]["id"]
    client.delete(f"identity/entity/id/{entity}")
    client.delete("auth/userpass/users/lea")


def test_control_group_approval(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/safe", data={"data": {"username": "owner"}})
    rules = """
        path "flat/data/safe" {
          capabilities = ["read"]
          control_group = { factor "keepers" { identity { group_names = ["flat-keepers"], approvals = 1 } } }
        }
        path "flat/data/plan" {
          capabilities = ["create", "read", "update"]
          control_group = {
            factor "keepers" {
              controlled_capabilities = ["create", "update"]
              identity { group_names = ["flat-keepers"], approvals = 1 }
            }
          }
        }
        path "flat/metadata/" { capabilities = ["list"] }
        path "sys/control-group/authorize" { capabilities = ["update"] }
    """
    client.sys.create_or_update_policy("flat-safe", rules)
    client.sys.enable_auth_method("userpass", path="flat")
    ada, bob = (hvac.Client(url=page_server.address) for _ in range(2))
    for name, person in (("ada", ada), ("bob", bob)):
        client.write_data(f"auth/flat/users/{name}", data={"password": "pass word", "token_policies": "flat-safe"})
        person.auth.userpass.login(name, "pass word", mount_point="flat")
    approver = bob.lookup_token()["data"]["entity_id"]
    client.write_data("identity/group", data={"name": "flat-keepers", "member_entity_ids": [approver]})

    log_in(chromium, replace(page_server, token=ada.token))
    chromium.run("location.hash = '#/secrets/flat/'")
    chromium.click("Copy the password of safe")  # This opens the approval request.
    chromium.wait_for_text("This request requires approval.")
    accessible()
    link = "return document.querySelector('input[readonly]').value"
    bob.write("sys/control-group/authorize", accessor=chromium.run(link).rpartition("/")[2])
    chromium.run("location.reload()")
    chromium.wait_for_text("owner")

    chromium.run("location.hash = '#/secrets/flat/plan'")
    chromium.fill("Value", "ada")
    chromium.click("Save")
    chromium.wait_for_text("This request requires approval.")
    approval_link = chromium.run(link)
    bob.write("sys/control-group/authorize", accessor=approval_link.rpartition("/")[2])
    chromium.open(f"{page_server.address}/v1/sys/health")  # Leaving the UI discards what was typed.
    chromium.open(approval_link)
    accessible()
    chromium.click("Complete request")
    chromium.wait_for_text("Request completed")
    accessible()
    chromium.click("Done")
    assert client.read("flat/data/plan")["data"]["data"] == {"username": "ada"}

    accessor = ada.read("flat/data/safe")["wrap_info"]["accessor"]
    log_in(chromium, replace(page_server, token=bob.token))
    chromium.run("location.hash = arguments[0]", f"#/approve/{accessor}")
    chromium.wait_for_text("flat/data/safe")
    accessible()
    chromium.click("Approve")
    chromium.wait_for_text("The request has all required approvals.")
    chromium.wait_for_text("Approved by\nunnamed user")  # this login has no other name
    client.sys.disable_auth_method("flat")
    client.delete("identity/group/name/flat-keepers")
    for person in (ada, bob):
        person.adapter.close()


def test_permissions_are_refreshed_after_a_denial(chromium, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/hall/wifi", data={"data": {"username": "guests"}})
    reading = 'path "flat/*" { capabilities = ["read", "list"] }'
    writing = 'path "flat/*" { capabilities = ["create", "read", "update", "delete", "list"] }'
    client.sys.create_or_update_policy("flat-hall", writing)
    token = client.auth.token.create(policies=["flat-hall"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.run("location.hash = '#/secrets/flat/hall/wifi'")
    chromium.wait_for_text("Edit")
    chromium.wait_for_text("New secret")
    client.sys.create_or_update_policy("flat-hall", reading)
    chromium.click("Delete")
    chromium.click("Delete")
    chromium.wait_for_text("You do not have permission to delete flat/metadata/hall/wifi.")
    chromium.click("Cancel")
    until(lambda: not {"Delete", "Edit", "New secret"} & set(chromium.text.splitlines()))
    chromium.wait_for_text("guests")


def test_new_permissions_appear_automatically(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/wifi", data={"data": {"username": "guests"}})
    client.sys.create_or_update_policy("flat-guest", 'path "unknown" { capabilities = ["read"] }')
    token = client.auth.token.create(policies=["flat-guest"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.wait_for_text("Nothing has been shared with you here yet")
    accessible()
    client.sys.create_or_update_policy("flat-guest", 'path "flat/*" { capabilities = ["read", "list"] }')
    chromium.click("wifi")
    chromium.wait_for_text("guests")


def test_kv_mount_is_created_if_there_is_none(chromium, accessible, page_server, client):
    client.write("sys/namespaces/orchard")
    log_in(chromium, page_server)
    chromium.run("sessionStorage.removeItem('caveau-tab'); sessionStorage['caveau-namespace'] = 'orchard'")
    chromium.run("location.reload()")
    chromium.wait_for_text("No KV secrets engine is enabled")
    accessible()
    chromium.click("Enable KV secrets engine")
    chromium.wait_for_text("No secrets yet")
    inside = hvac.Client(url=page_server.address, token=page_server.token, namespace="orchard")
    assert inside.read("sys/mounts/secret/tune")["data"]["options"] == {"version": "2"}
    inside.adapter.close()


def test_users_are_directed_to_their_namespace(chromium, accessible, page_server, client):
    client.write("sys/namespaces/club")
    inside = hvac.Client(url=page_server.address, token=page_server.token, namespace="club")
    inside.sys.enable_secrets_engine("kv-v2", path="kv")
    inside.write_data("kv/data/boat", data={"data": {"username": "sailors"}})
    log_in(chromium, page_server)
    chromium.wait_for_text("Namespace root")
    chromium.run("document.querySelector('.places summary').click()")
    chromium.click("Switch to club")
    chromium.wait_for_text("Account in club")
    chromium.click("Users")
    chromium.click("Add user")
    chromium.fill("Username", "cleo")
    chromium.fill("Password", "of the club")
    chromium.choose("read-only", within="Access level")
    chromium.fill("Folder or secret", "/")
    chromium.click("Add")
    chromium.wait_for_text("Password: of the club")
    card = chromium.run("return document.querySelector('pre').textContent")
    log_out(chromium, page_server)
    chromium.open(card.splitlines()[0].removeprefix("Address: "))
    chromium.fill("Username", "cleo")
    chromium.fill("Password", "of the club")
    accessible()
    chromium.click("Log in")
    chromium.wait_for_text("Choose a new password")

    client.sys.create_or_update_policy("guest", 'path "club/kv/*" { capabilities = ["read", "list"] }')
    token = client.auth.token.create(policies=["guest"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.click("Switch to club")
    chromium.click("boat")
    chromium.wait_for_text("sailors")
    accessible()
    assert "Edit" not in chromium.text
    assert not chromium.run(HAS_LABEL_JS, "Share this secret")
    inside.adapter.close()


def test_an_invitation_leads_to_api_addr_without_access_to_the_configuration(chromium, tmp_path):
    (tmp_path / "server.hcl").write_text('api_addr = "http://caveau.home.arpa:8200"')
    with caveau_server(f"-config={tmp_path / 'server.hcl'}") as server:
        client = hvac.Client(url=server.address, token=server.token)
        with closing(client.adapter):
            client.sys.enable_auth_method("userpass")
            rules = """
                path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }
                path "sys/config/*" { capabilities = ["deny"] }
            """
            client.sys.create_or_update_policy("help-desk", rules)
            token = client.auth.token.create(policies=["help-desk"])["auth"]["client_token"]
        log_in(chromium, replace(server, token=token))
        chromium.click("Users")
        chromium.click("Add user")
        chromium.fill("Username", "ada")
        chromium.click("Add")
        link = "return document.querySelector('dialog input[readonly]').value"
        until(lambda: chromium.run(link).startswith("http://caveau.home.arpa:8200/ui/#/invitation/"))


def test_a_form_sends_only_what_was_changed(chromium, page_server, client):
    client.sys.enable_auth_method("userpass", path="flat")
    client.write_data("auth/flat/users/cy", data={"password": "old", "token_policies": "no-prod"})
    rules = """
        path "auth/flat/users/*" { capabilities = ["list", "create", "update"] }
        path "sys/mounts" { capabilities = ["read"] }
        path "sys/auth" { capabilities = ["read"] }
    """
    client.sys.create_or_update_policy("flat-guest", rules)
    log_in(
        chromium, replace(page_server, token=client.auth.token.create(policies=["flat-guest"])["auth"]["client_token"])
    )
    chromium.run("location.hash = '#/engines/auth/flat/'")
    chromium.wait_for_text("You cannot see this user's policies")
    chromium.run("document.querySelector(`[aria-label^='Edit']`).click()")
    chromium.fill("New password", "new")
    chromium.click("Save")
    until(lambda: "New password" not in chromium.text)
    assert "no-prod" in client.write_data("auth/flat/login/cy", data={"password": "new"})["auth"]["policies"]
    client.sys.disable_auth_method("flat")
