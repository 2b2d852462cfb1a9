"""The dashboard, as a family member and as the administrator of a new server see it."""

from dataclasses import replace

import pytest
from caveau.tests.clients.conftest import log_in
from caveau.tests.clients.passkeys import turn_on_passkeys
from caveau.tests.support.peers import caveau_server, free_port
from caveau.tests.support.waiting import until
from PIL import Image

pytestmark = pytest.mark.slow


@pytest.fixture
def page_server():
    with caveau_server() as server:
        yield server


def headings(page):
    return page.run("return [...document.querySelectorAll('main h2')].map((heading) => heading.textContent)")


def add_user(client, name, *policies):
    """Create a user, and return the ``auth`` object of their login."""
    if "userpass/" not in client.sys.list_auth_methods():
        client.sys.enable_auth_method("userpass")
    client.write(f"auth/userpass/users/{name}", password="p", token_policies=policies)
    return client.auth.userpass.login(name, "p", use_token=False)["auth"]


def add_application(client, name, assignments="allow_all"):
    client.write(f"identity/oidc/client/{name}", redirect_uris=f"http://{name}.home.arpa/cb", assignments=assignments)


def test_a_family_member_sees_her_applications_and_then_her_secrets(chromium, accessible, page_server, client):
    mia = add_user(client, "mia")
    session = replace(page_server, token=mia["client_token"])
    add_application(client, "proxmox", assignments="")
    log_in(chromium, session)
    until(lambda: headings(chromium) == ["Nothing has been shared with you here yet"])
    accessible()

    for name in ("photos", "nextcloud"):
        add_application(client, name)
    log_in(chromium, session)
    until(lambda: headings(chromium) == ["Your applications"])
    links = chromium.run("return [...document.querySelectorAll('main a')].map((link) => link.href)")
    assert links == ["http://nextcloud.home.arpa/", "http://photos.home.arpa/"]

    client.write_data("secret/data/family/wifi", data={"data": {"password": "p"}})
    client.write(f"sys/grants/entity/id/{mia['entity_id']}", grants={"secret/family/": "reader"})
    log_in(chromium, session)
    chromium.wait_for_text("wifi")
    assert headings(chromium) == ["Your applications", "Shared with you"]
    accessible()
    loaded = chromium.run("return performance.getEntriesByType('resource').map(({ name }) => new URL(name).origin)")
    assert set(loaded) == {page_server.address}


def test_an_application_gets_a_name_and_an_icon(page, accessible, page_server, client, tmp_path):
    add_application(client, "photos")
    (tmp_path / "script.png").write_text('<svg xmlns="http://www.w3.org/2000/svg"><script>alert(1)</script></svg>')
    Image.new("RGB", (2000, 1000), "red").save(tmp_path / "large.bmp")
    page.run("location.hash = '#/applications/photos'")
    page.click("Name and icon")
    page.fill("Name", "Family photos")
    page.upload("Icon", tmp_path / "script.png")
    page.click("Save")
    page.wait_for_text("The icon must be a PNG")
    accessible()
    page.upload("Icon", tmp_path / "large.bmp")
    page.click("Save")
    page.wait_for_text("Family photos")

    log_in(page, replace(page_server, token=add_user(client, "mia")["client_token"]))
    page.wait_for_text("Family photos")
    pixel = "return [...document.querySelector('main a canvas').getContext('2d').getImageData(9, 9, 1, 1).data]"
    until(lambda: page.run(pixel) == [255, 0, 0, 255])
    accessible()


def test_the_health_card_shows_operators_whether_notifications_are_on(page, page_server, client, tmp_path):
    page.wait_for_text(
        "To be told about problems, run caveau setup -notify -heartbeat on the server. "
        "In a container, set CAVEAU_NOTIFY_URLS."
    )
    client.sys.create_or_update_policy("auditor", 'path "sys/audit" { capabilities = ["read", "sudo"] }')
    log_in(page, replace(page_server, token=add_user(client, "mia", "auditor")["client_token"]))
    page.wait_for_text("Access to secrets is not logged")
    assert "Notifications" not in page.text

    config = tmp_path / "server.hcl"
    config.write_text(f'notify {{\n  urls = ["json://127.0.0.1:{free_port()}"]\n}}\n')
    with caveau_server(f"-config={config}") as server:
        log_in(page, server)
        page.wait_for_text("You are told about problems\non")
        # A real delivery is attempted only after a problem has lasted five minutes.
        page.run("""
            const [real, problem] = [fetch, { kind: "notification", title: "", subject: "", cause: "", advice: "" }];
            window.fetch = async (url, options) => {
                if (url.endsWith("sys/problems")) return Response.json({ notifications: true, problems: [problem] });
                const response = await real(url, options);
                if (!url.endsWith("sys/seal-status")) return response;
                return Response.json({ ...(await response.json()), problem_count: 1 });
            };
        """)
        page.click("Users")
        page.wait_for_text("Add user")
        page.click("Dashboard")
        page.wait_for_text("The last attempt to send failed\nfailing")


def test_the_current_page_is_marked_in_forced_colours(page):
    page.click("Users")
    page.wait_for_text("Add user")
    outlined = """
        const links = [...document.querySelectorAll("#places li a")];
        return links.filter((link) => getComputedStyle(link).outlineStyle !== "none").map((link) => link.innerText);
    """
    with page.forced_colours():
        assert page.run(outlined) == ["Users"]


def test_the_first_steps_stay_until_they_are_done(page, page_server, client):
    def wait_for_steps(*names):
        log_in(page, page_server)
        script = "return [...document.querySelectorAll('.first-steps a strong')].map((step) => step.textContent)"
        until(lambda: page.run(script) == list(names), problem=lambda: page.text)

    client.sys.enable_auth_method("approle")
    accessor = client.sys.list_auth_methods()["approle/"]["accessor"]
    client.write("identity/entity-alias", name="a machine is not a user", mount_accessor=accessor)
    services = "Import the secrets of a service", "Add your first machine"
    wait_for_steps(*services, "Allow passkeys", "Invite your first user", "Connect your first application")
    client.secrets.kv.v2.create_or_update_secret("immich", {"DB_PASSWORD": "hunter2"})
    client.write("identity/machine", name="nas")
    turn_on_passkeys(client)
    add_user(client, "mia")
    wait_for_steps("Connect your first application")
    add_application(client, "photos")
    log_in(page, page_server)
    page.wait_for_text("Server health")
    assert "First steps" not in headings(page)


def test_the_second_factor_cannot_be_skipped(chromium, accessible, page_server, client):
    rules = 'path "*" { capabilities = ["create", "read", "update", "list", "sudo"] }'
    client.sys.create_or_update_policy("admin", rules)
    add_application(client, "photos")
    log_in(chromium, replace(page_server, token=add_user(client, "admin", "admin")["client_token"]))
    chromium.wait_for_text("Invite your first user")
    accessible()
    chromium.click("Skip optional steps")
    chromium.open(f"{page_server.address}/ui/?again")
    chromium.wait_for_text("Turn on two-factor authentication")
    assert "Invite your first user" not in chromium.text


def test_projects_that_need_attention_are_shown_immediately(page, page_server, client, accessible):
    client.sys.enable_auth_method("approle")
    client.write_data("secret/data/shop", data={"data": {"DB_PASSWORD": "hunter2"}})
    client.write("identity/machine", name="nas", grants={"secret/shop": "reader"})
    approle = client.auth.approle
    credentials = approle.read_role_id("nas")["data"]["role_id"], approle.generate_secret_id("nas")["data"]["secret_id"]
    host_token = approle.login(*credentials, use_token=False)["auth"]["client_token"]

    def report(projects):
        client.token = host_token
        client.write("identity/machine-report", host="root@nas", projects=projects)
        log_in(page, page_server)
        page.wait_for_text("Unsealed and responding")

    healthy = {"/srv/wiki": {"secrets": {"secret/shop": 1}}, "/srv/busy": {"failure": "pending"}}
    held = {"failure": "restart", "cause": "image", "services": ["db"], "recreate": ["db", "web"]}
    report(healthy | {"/srv/my shop": held, "/srv/mail": {"failure": "edited"}, "/srv/old": {"failure": "restart"}})
    command = "cd '/srv/my shop' && docker compose up -d --force-recreate --no-deps db web"
    for text in ("/srv/my shop on root@nas", "Service: db", "newer image", command, "caveau sync -force /srv/mail",
                 "caveau sync status", "3 projects need attention"):  # fmt: skip
        assert text in page.text
    assert not [name for name in healthy if name in page.text]
    with page.as_phone():
        accessible()
        assert page.run("return document.documentElement.scrollWidth <= screen.width")
    report(healthy)
    assert "attention" not in page.text
