"""The web UI guides users with limited permissions to what they can access."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import hvac
import pytest

from ..waiting import until
from .conftest import log_in, log_out

pytestmark = [pytest.mark.slow, pytest.mark.same_process("node")]

LABELLED = "return document.querySelector(`[aria-label='${arguments[0]}']`) !== null"


@pytest.fixture(autouse=True)
def cleaned(client) -> Iterator[None]:
    yield
    client.sys.disable_secrets_engine("flat")  # the other tests use the same server
    client.sys.disable_secrets_engine("badges")
    for policy in ("flat-guest", "flat-hall", "flat-safe"):
        client.sys.delete_policy(policy)
    client.delete("sys/namespaces/club")
    client.delete("sys/namespaces/orchard")  # A separate namespace, because deleting one takes a moment.


def test_rights_deep_in_a_mount_are_found(chromium, accessible, page_server, client):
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
    chromium.sees("flat/rooms/hall")
    chromium.click("Secrets")
    chromium.click("flat")
    chromium.click("rooms")
    chromium.click("hall")
    assert "safe" not in chromium.text
    until(lambda: "Loading…" not in chromium.text)
    accessible()
    chromium.click("wifi")
    chromium.sees("guests")
    chromium.run("location.hash = '#/secrets/flat/notices/'")
    chromium.sees("Type the name of one.")
    chromium.run("location.hash = '#/secrets/flat/keys/'")
    chromium.sees("cellar")
    assert not chromium.run(LABELLED, "Copy the password of cellar")
    chromium.click("Start")
    chromium.click("New secret")
    chromium.fill("Name", "bike")
    chromium.click("Next")
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.sees("bike is saved.")
    assert client.read("flat/data/lodgers/ben/bike")["data"]["data"] == {"username": "ben"}


def test_who_may_only_write_or_issue_can_do_so(chromium, accessible, page_server, client):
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
    chromium.sees("You may store secrets, but not see them")
    chromium.click("New secret")
    chromium.fill("Name", "rent")
    chromium.click("Next")
    chromium.fill("Value", "ben")
    accessible()
    chromium.click("Save")
    chromium.sees("There is a secret called rent already.")
    assert client.read("flat/data/letters/rent")["data"]["data"] == {"username": "owner"}
    chromium.run("document.querySelector('main [type=checkbox]').click()")
    chromium.click("Save")
    chromium.sees("rent is saved.")
    assert client.read("flat/data/letters/rent")["data"]["data"] == {"username": "ben"}

    chromium.click("Certificates")
    chromium.click("New certificate")
    chromium.fill("Host name", "ben.home.arpa")
    chromium.click("Create the certificate")
    chromium.sees("The certificate for ben.home.arpa is ready.")
    chromium.click("Download the key")


def test_a_person_is_let_only_write_and_another_only_replace(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/letters/rent", data={"data": {"username": "owner"}})
    log_in(chromium, page_server)
    chromium.click("People")
    chromium.click("Add a person")
    chromium.fill("User name", "ida")
    chromium.fill("Password", "of the guests")
    chromium.choose("only write", within="They may")
    chromium.choose("flat", within="In")
    chromium.fill("Only the folder or secret", "letters")
    chromium.click("Add")
    chromium.sees("Password: of the guests")
    ida = hvac.Client(url=page_server.address)
    ida.auth.userpass.login("ida", "of the guests")
    log_in(chromium, replace(page_server, token=ida.token))
    chromium.click("New secret")
    chromium.fill("Name", "key")
    chromium.click("Next")
    chromium.fill("Value", "ida")
    chromium.click("Save")
    chromium.sees("key is saved.")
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
    chromium.sees("You may replace this secret if there is one with this name")
    accessible()
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.sees("there is none called rant. Is the name right?")
    chromium.run("window.confirm = () => true; location.hash = '#/secrets/flat/letters/rent'")
    chromium.sees("rent")
    chromium.fill("Value", "ben")
    chromium.click("Save")
    chromium.sees("rent is saved.")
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
    chromium.sees("owner")
    assert "Edit" not in chromium.text
    visit("new", "create")
    chromium.sees("There is no secret with this name yet")
    chromium.click("Save")
    chromium.sees("new is saved.")
    visit("rent", "update")
    chromium.click("Edit")
    chromium.sees("You may change its values, but not its name.")
    visit("other", "update")
    chromium.sees("This secret does not exist")


def test_what_was_withdrawn_meanwhile_is_refused_and_not_offered_again(chromium, page_server, client):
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
    chromium.sees("You may not update flat/data/rent.")
    chromium.click("Cancel")
    chromium.sees("owner")
    until(lambda: "Edit" not in chromium.text)


def test_a_rule_with_a_wildcard_leads_to_who_knows_the_name(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/hall/wifi", data={"data": {"username": "guests"}})
    client.sys.create_or_update_policy("all-wifi", 'path "flat/data/+/wifi" { capabilities = ["read"] }')
    token = client.auth.token.create(policies=["all-wifi"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.sees("If you know the name of one, type it.")
    accessible()
    chromium.fill("Name", "hall/wifi")
    chromium.click("Open")
    chromium.sees("guests")


def test_somebody_may_see_a_single_secret(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    for name in ("hall/wifi", "hall/safe", "hall/door"):
        client.write_data(f"flat/data/{name}", data={"data": {"username": f"of {name}"}})
    log_in(chromium, page_server)
    chromium.click("People")
    chromium.click("Add a person")
    chromium.fill("User name", "lea")
    chromium.fill("Password", "of the guests")
    chromium.choose("read", within="They may")
    chromium.choose("flat", within="In")
    chromium.fill("Only the folder or secret", "hall/wifi")
    chromium.sees("It is only for this secret.")
    accessible()
    chromium.click("Add")
    chromium.sees("Password: of the guests")
    lea = hvac.Client(url=page_server.address)
    lea.auth.userpass.login("lea", "of the guests")
    log_in(chromium, replace(page_server, token=lea.token))
    chromium.click("Secrets")
    chromium.click("flat")
    chromium.click("hall")
    chromium.click("wifi")
    chromium.sees("of hall/wifi")
    assert "safe" not in chromium.text

    log_in(chromium, page_server)
    chromium.run("location.hash = '#/secrets/flat/hall/door'")
    chromium.click("Who may use this secret?")
    chromium.choose("lea", within="Who")
    chromium.click("Allow it")
    chromium.sees("lea may use flat/hall/door now.")
    assert lea.read("flat/data/hall/door")["data"]["data"] == {"username": "of hall/door"}
    assert lea.list("flat/metadata/hall")["data"]["keys"] == ["door", "wifi"]
    chromium.click("People")
    chromium.click("lea")
    chromium.click("End the access to flat/hall/wifi")
    until(lambda: "flat/hall/wifi" not in chromium.text)
    with pytest.raises(hvac.exceptions.Forbidden):
        lea.read("flat/data/hall/wifi")
    lea.adapter.close()
    entity = client.read("identity/entity/name/lea")["data"]["id"]
    client.delete(f"identity/entity/id/{entity}")
    client.delete("auth/userpass/users/lea")


def test_others_approve_that_a_secret_is_read(chromium, accessible, page_server, client):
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
    chromium.sees("Somebody else has to approve this first.")
    accessible()
    link = "return document.querySelector('input[readonly]').value"
    bob.write("sys/control-group/authorize", accessor=chromium.run(link).rpartition("/")[2])
    chromium.run("location.reload()")
    chromium.sees("owner")

    chromium.run("location.hash = '#/secrets/flat/plan'")
    chromium.fill("Value", "ada")
    chromium.click("Save")
    chromium.sees("Somebody else has to approve this first.")
    approval_link = chromium.run(link)
    bob.write("sys/control-group/authorize", accessor=approval_link.rpartition("/")[2])
    chromium.open(f"{page_server.address}/v1/sys/health")  # Leaving the UI discards what was typed.
    chromium.open(approval_link)
    accessible()
    chromium.click("Carry it out")
    chromium.sees("This is done now.")
    assert client.read("flat/data/plan")["data"]["data"] == {"username": "ada"}

    accessor = ada.read("flat/data/safe")["wrap_info"]["accessor"]
    log_in(chromium, replace(page_server, token=bob.token))
    chromium.run("location.hash = arguments[0]", f"#/approve/{accessor}")
    chromium.sees("flat/data/safe")
    accessible()
    chromium.click("Approve")
    chromium.sees("That is enough")
    chromium.sees("Approved by\nsomebody")  # this login has no other name
    client.sys.disable_auth_method("flat")
    client.delete("identity/group/name/flat-keepers")
    for person in (ada, bob):
        person.adapter.close()


def test_withdrawn_rights_are_noticed_after_a_refusal(chromium, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/hall/wifi", data={"data": {"username": "guests"}})
    reading = 'path "flat/*" { capabilities = ["read", "list"] }'
    writing = 'path "flat/*" { capabilities = ["create", "read", "update", "delete", "list"] }'
    client.sys.create_or_update_policy("flat-hall", writing)
    token = client.auth.token.create(policies=["flat-hall"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.run("location.hash = '#/secrets/flat/hall/wifi'")
    chromium.sees("Edit")
    chromium.sees("New secret")
    client.sys.create_or_update_policy("flat-hall", reading)
    chromium.click("Delete")
    chromium.click("Delete")
    chromium.sees("You may not delete flat/metadata/hall/wifi.")
    chromium.click("Cancel")
    until(lambda: not {"Delete", "Edit", "New secret"} & set(chromium.text.splitlines()))
    chromium.sees("guests")


def test_what_somebody_may_see_now_appears_by_itself(chromium, accessible, page_server, client):
    client.sys.enable_secrets_engine("kv-v2", path="flat")
    client.write_data("flat/data/wifi", data={"data": {"username": "guests"}})
    client.sys.create_or_update_policy("flat-guest", 'path "unknown" { capabilities = ["read"] }')
    token = client.auth.token.create(policies=["flat-guest"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.sees("There is nothing here that you may see")
    accessible()
    client.sys.create_or_update_policy("flat-guest", 'path "flat/*" { capabilities = ["read", "list"] }')
    chromium.click("wifi")
    chromium.sees("guests")


def test_a_place_for_secrets_is_created_where_there_is_none(chromium, accessible, page_server, client):
    client.write("sys/namespaces/orchard")
    log_in(chromium, page_server)
    chromium.run("sessionStorage.setItem('caveau-namespace', 'orchard'); location.reload()")
    chromium.sees("There is no place for secrets yet")
    accessible()
    chromium.click("Create one")
    chromium.sees("Nothing is stored here yet")
    inside = hvac.Client(url=page_server.address, token=page_server.token, namespace="orchard")
    assert inside.read("sys/mounts/secret/tune")["data"]["options"] == {"version": "2"}
    inside.adapter.close()


def test_people_in_a_namespace_are_led_there(chromium, accessible, page_server, client):
    client.write("sys/namespaces/club")
    inside = hvac.Client(url=page_server.address, token=page_server.token, namespace="club")
    inside.sys.enable_secrets_engine("kv-v2", path="kv")
    inside.write_data("kv/data/boat", data={"data": {"username": "sailors"}})
    log_in(chromium, page_server)
    chromium.sees("Namespace root")
    chromium.run("document.querySelector('.places summary').click()")
    chromium.click("Look in club")
    chromium.sees("Account in club")
    chromium.click("People")
    chromium.click("Add a person")
    chromium.fill("User name", "cleo")
    chromium.fill("Password", "of the club")
    chromium.choose("read", within="They may")
    chromium.click("Add")
    chromium.sees("Password: of the club")
    card = chromium.run("return document.querySelector('pre').textContent")
    log_out(chromium, page_server)
    chromium.open(card.splitlines()[0].removeprefix("Address: "))
    chromium.fill("User name", "cleo")
    chromium.fill("Password", "of the club")
    accessible()
    chromium.click("Log in")
    chromium.sees("Choose your own password")

    client.sys.create_or_update_policy("guest", 'path "club/kv/*" { capabilities = ["read", "list"] }')
    token = client.auth.token.create(policies=["guest"])["auth"]["client_token"]
    log_in(chromium, replace(page_server, token=token))
    chromium.click("Look in club")
    chromium.click("boat")
    chromium.sees("sailors")
    accessible()
    assert "Edit" not in chromium.text
    assert not chromium.run(LABELLED, "Share boat")
    inside.adapter.close()
