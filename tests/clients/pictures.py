"""Generates the documentation's screenshots of the web UI and of an experiment:

apt-get install fonts-inter fonts-jetbrains-mono && .venv/bin/python -m caveau.tests.clients.pictures
"""

import base64
import io
import tempfile
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import caveau
import hvac
from caveau.lab.experiments.language import parse_experiment
from caveau.lab.simulation.world import simulate_run
from caveau.lab.timeline.page import write
from caveau.tests.clients.browser import Browser, browser
from caveau.tests.clients.conftest import log_in
from caveau.tests.support.peers import Server, caveau_server
from PIL import Image, ImageDraw

DOCS = Path(caveau.__file__).parent / "docs"
WIDE, PHONE = (1280, 860), (390, 800)
GAP = 40  # pixels between two phones
NAMES = ("Bank", "Energy supplier", "Home Assistant", "Library", "Mastodon", "Nextcloud", "Photo backup", "Printer",
         "Router", "Garage/Gate", "Garage/Alarm", "Passports/Numbers")  # fmt: skip
PROJECTS = ("authentik", "gitea", "grafana", "home-assistant", "immich", "jellyfin", "n8n", "nextcloud", "paperless")
VARIABLES = [
    "PAPERLESS_ADMIN_PASSWORD", "PAPERLESS_ADMIN_USER", "PAPERLESS_DBHOST", "PAPERLESS_EMAIL_HOST",
    "PAPERLESS_EMAIL_HOST_PASSWORD", "PAPERLESS_EMAIL_HOST_USER", "PAPERLESS_OCR_LANGUAGE", "PAPERLESS_REDIS",
    "PAPERLESS_SECRET_KEY", "PAPERLESS_TIME_ZONE", "PAPERLESS_SOCIALACCOUNT_PROVIDERS", "PAPERLESS_URL", "POSTGRES_DB",
    "POSTGRES_PASSWORD", "POSTGRES_USER", "USERMAP_GID", "USERMAP_UID",
]  # fmt: skip
FONTS = """
    const { style } = document.documentElement;
    style.setProperty("--sans", "Inter");
    style.setProperty("--mono", "JetBrains Mono");
    document.documentElement.dataset.theme = arguments[0];
    document.activeElement?.blur();
    return document.fonts.ready.then(() => true);
"""


def write_sample_secrets(server: Server) -> None:
    client = hvac.Client(url=server.address, token=server.token)
    with closing(client.adapter):
        client.write("sys/config/address", address=server.address)  # without one, a new CA causes a warning
        client.sys.enable_secrets_engine("kv", path="home", options={"version": "2"})
        for name in NAMES:
            client.write_data(f"home/data/{name}", data={"data": {"username": "home", "password": "correct horse"}})
        key = "otpauth://totp/GitHub:home?secret=GEZDGNBVGY3TQOJQ"
        for number in range(3):
            values = {"username": "home", "password": f"{number}", "totp": key, "url": "https://github.com/login"}
            client.write_data("home/data/GitHub", data={"data": values})
        for name, days in (("GitHub", 24), ("Router", 10)):
            expires = (datetime.now(UTC) + timedelta(days=days)).date().isoformat()
            client.write_data(f"home/metadata/{name}", data={"custom_metadata": {"expires": expires}})


def write_sample_project(server: Server) -> None:
    """Store the variables of a Compose project, and report them as delivered."""
    client = hvac.Client(url=server.address, token=server.token)
    with closing(client.adapter):
        for name in PROJECTS:
            client.write_data(f"secret/data/{name}", data={"data": dict.fromkeys(VARIABLES, "first")})
        for password in ("second", "third"):
            client.secrets.kv.v2.patch("paperless", {"POSTGRES_PASSWORD": password})
        client.sys.enable_auth_method("approle")
        client.write_data("identity/machine", data={"name": "nas", "grants": {"secret/paperless": "reader"}})
        approle = client.auth.approle
        approle.login(
            approle.read_role_id("nas")["data"]["role_id"], approle.generate_secret_id("nas")["data"]["secret_id"]
        )
        projects = {"/srv/paperless": {"secrets": {"secret/paperless": 3}}}
        client.write("identity/machine-report", host="root@nas", projects=projects)


def draw_icon() -> str:
    """Return a landscape as a base64-encoded PNG."""
    image, png = Image.new("RGB", (416, 416), "#7cc4f2"), io.BytesIO()
    draw = ImageDraw.Draw(image)
    draw.circle((310, 110), 50, "#ffd84d")
    draw.polygon([(0, 416), (0, 330), (140, 170), (250, 310), (320, 250), (416, 350), (416, 416)], "#2f7d55")
    image.reduce(4).save(png, "PNG")
    return base64.b64encode(png.getvalue()).decode()


def add_family_member(server: Server) -> Server:
    """Create a user with applications and shared secrets, and return the server with her token."""
    client = hvac.Client(url=server.address, token=server.token)
    with closing(client.adapter):
        for name, appearance in {
            "photos": {"display_name": "Family photos", "icon": draw_icon()},
            "nextcloud": {"display_name": "Nextcloud"},
        }.items():
            settings = {"redirect_uris": f"https://{name}.home.lan/callback", "assignments": "allow_all", **appearance}
            client.write_data(f"identity/oidc/client/{name}", data=settings)
        client.sys.enable_auth_method("userpass")
        client.write_data("auth/userpass/users/mia", data={"password": "correct horse"})
        login = client.auth.userpass.login("mia", "correct horse", use_token=False)["auth"]
        grants = dict.fromkeys(("home/Garage/", "home/Library", "home/Printer"), "reader")
        client.write_data(f"sys/grants/entity/id/{login['entity_id']}", data={"grants": grants})
        return replace(server, token=login["client_token"])


def take_screenshot(page: Browser, route: str, expected_text: str, theme: str = "light") -> Image.Image:
    """Open a UI route, wait for ``expected_text`` and return a screenshot."""
    page.run("location.hash = arguments[0]", f"#/{route}")
    page.wait_for_text(expected_text)
    page.run(FONTS, theme)
    return Image.open(io.BytesIO(base64.b64decode(page.screenshot()))).convert("RGB")


def screenshot_election(page: Browser, directory: Path) -> Image.Image:
    """Return a screenshot of the timeline of the first experiment in the documentation."""
    text = (DOCS / "experiments.md").read_text().partition("```text\n")[2].partition("```")[0]
    run = simulate_run(parse_experiment(text), 1)
    elected_at = next(turn.at for turn in run.leader_changes if turn.node == turn.leader)
    write(directory / "run.html", run, {})
    page.open(f"file://{directory}/run.html")
    page.run(
        "document.body.style.fontFamily = 'Inter'; [view.from, view.to] = arguments",
        elected_at - 0.02,
        elected_at + 0.02,
    )
    page.run("selectEvent(listedEvents.findIndex((event) => event.rule === 'lead'))")
    page.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    return Image.open(io.BytesIO(base64.b64decode(page.screenshot()))).convert("RGB")


def screenshot_figure_8(page: Browser, directory: Path) -> Image.Image:
    """Return a screenshot of the logs at the moment when the experiment about figure 8 has lost a committed entry."""
    text = (DOCS / "experiment-examples.md").read_text().partition("figure8.txt -->\n```text\n")[2].partition("```")[0]
    write(directory / "figure8.html", simulate_run(parse_experiment(text), 1), {})
    page.open(f"file://{directory}/figure8.html")
    page.run("document.body.style.fontFamily = 'Inter'")
    page.run("selectEvent(listedEvents.findLastIndex((event) => event.rule === 'lost'))")
    page.run("return new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
    top, bottom = page.run(
        "$('cluster').scrollIntoView(); const box = $('cluster').getBoundingClientRect(); return [box.top, box.bottom]"
    )
    image = Image.open(io.BytesIO(base64.b64decode(page.screenshot()))).convert("RGB")
    return image.crop((0, round(top), image.width, round(bottom) + 10))


def save(image: Image.Image, name: str) -> None:
    image.quantize(256, dither=Image.Dither.NONE).save(DOCS / name, optimize=True)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory, "server.hcl")
        config.write_text('keep_deleted_for = "720h"\n')
        with (
            caveau_server(f"-config={config}") as server,
            browser(window_size="{},{}".format(*WIDE), hide_scrollbars="") as page,
        ):
            write_sample_secrets(server)
            write_sample_project(server)
            log_in(page, server)
            with page.as_laptop():
                save(take_screenshot(page, "secrets/secret/paperless", "Used by"), "web.png")
            page.run("location.hash = '#/certificates'")
            page.fill("Network domain", "home.lan")
            page.press("Enter")
            save(take_screenshot(page, "certificates", "Create a role"), "web-certificates.png")
            save(screenshot_election(page, Path(directory)), "experiments.png")
            save(screenshot_figure_8(page, Path(directory)), "experiments-figure8.png")
            log_in(page, add_family_member(server))
            with page.as_phone():
                start = take_screenshot(page, "start", "Shared with you")
                log_in(page, server)
                secret = take_screenshot(page, "secrets/home/GitHub", "Version 3", "dark")
                both = Image.new("RGB", (2 * PHONE[0] + GAP, PHONE[1]), "white")
                both.paste(start, (0, 0))
                both.paste(secret, (PHONE[0] + GAP, 0))
                save(both, "web-phone.png")


if __name__ == "__main__":
    main()
