"""What the owner receives from a server in this process, through Apprise and SMTP."""

import asyncio
import json
import socket
import ssl
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from caveau.cli.errors import CommandError
from caveau.framework.concurrency.tasks import cancel_and_wait
from caveau.framework.problems import AdvanceNotice
from caveau.installer.notifications import parse_pasted_url
from caveau.server.config import ConfigError, StorageConfig, load
from caveau.server.config.model import NotifyConfig
from caveau.server.notifications import notifier
from caveau.server.notifications.delivery import Outcome, deliver
from caveau.server.notifications.history_file import HistoryFile, history_path
from caveau.server.notifications.message import Message
from caveau.server.notifications.notifier import Notifier, notify_of_exit
from caveau.server.process.kubernetes.api import KubernetesObject
from caveau.server.process.kubernetes.chart_setup import ChartSetup
from caveau.storage.sqlite.store import SqliteStore
from caveau.tests.server.conftest import CertificateAuthority
from caveau.tests.server.harness import Server
from caveau.tests.server.snapshots.test_schedule import take_due_snapshots
from caveau.tests.simulation.servers import three_servers
from caveau.tests.storage.seals.fake_kms import ErrorResponse, serve_json
from caveau.tests.support.peers import free_port
from caveau.tests.support.waiting import eventually

from .conftest import SECRET

pytestmark = pytest.mark.slow


@pytest.fixture
async def start(tmp_path, monkeypatch):
    monkeypatch.setattr(notifier, "_SAVE_TIMEOUT_SECONDS", 120)  # The machine may be busy.
    monkeypatch.setattr("caveau.server.notifications.heartbeat._TIMEOUT_SECONDS", 120)
    store = SqliteStore(tmp_path / "caveau.db")
    await store.open()
    servers = []

    async def start(**settings):
        storage = StorageConfig(type="sqlite", options={"path": str(tmp_path / "caveau.db")})
        notify = NotifyConfig(server_name="pi", **settings)
        server = await Server(store, storage=storage, notify=notify, ui=True, api_addr="https://pi:8200").start()
        server.notifier = Notifier(server.core)
        servers.append(server)
        return server

    yield start
    for server in servers:
        await server.core.stop()
    await store.close()


async def wait(server, minutes):
    for _ in range(minutes):
        server.clock.advance(60)
        await server.notifier.check()


async def test_a_message_names_the_server_the_problem_and_the_remedy_but_no_secret(start, mailbox):
    server = await start(urls=(mailbox.url,))
    await server.call("update", "sys/config/address", {"address": "https://vault.home.arpa"})
    for name in range(1000):
        server.core.problems.report("revocation", f"db/creds/payroll/{name}", "payroll is down", log=False)
    await wait(server, 10)
    server.core.problems.replace("revocation", {})
    await wait(server, 10)
    link = "Dashboard: https://vault.home.arpa/ui/"
    assert mailbox.messages == [
        "Caveau on pi has a problem: an expired credential is still valid. Make sure that the mount can reach the "
        f"system that has the credential, and then run `caveau lease revoke -sync LEASE_ID`. {link}",
        f"Caveau on pi no longer has this problem: an expired credential is still valid. {link}",
    ]


@pytest.mark.parametrize("is_lost", [True, False])
async def test_a_pod_without_its_volume_must_be_restored_rather_than_unsealed(start, mailbox, is_lost):
    server = await start(urls=(mailbox.url,))
    await server.call("update", "sys/seal")
    await eventually(lambda: server.core.sealed)
    if is_lost:
        ChartSetup(server.core, KubernetesObject("ConfigMap", "caveau-initialized"))._report_loss()
    await wait(server, 6)
    (message,) = mailbox.messages
    assert ("Restore a snapshot" in message, "Unseal it" in message) == (is_lost, not is_lost)


async def test_a_failed_delivery_is_a_problem_until_a_retry_succeeds(start, mailbox, caplog):
    server = await start(urls=(mailbox.url,))
    mailbox.is_full = True
    server.core.problems.report("reload", "", "a typo")
    await wait(server, 6)
    listing = (await server.call("read", "sys/problems")).data
    assert [problem["kind"] for problem in listing["problems"]] == ["reload", "notification"]
    assert (listing["notifications"], listing["heartbeat"]) == (True, False)
    sanitized = (await server.call("read", "sys/config/state/sanitized")).data
    assert SECRET not in f"{listing} {sanitized} {server.core.config}" + "".join(
        record.getMessage() for record in caplog.records if record.name.startswith("caveau")
    )
    mailbox.is_full = False
    await wait(server, 20)
    (message,) = mailbox.messages
    assert "has a problem: the configuration was not reloaded." in message
    assert list(server.core.problems.counts()) == ["reload"]


async def test_an_attempt_counts_although_the_server_is_killed_during_it(start, monkeypatch):
    server = await start(urls=("json://unused",))
    is_sending = asyncio.Event()

    async def hang(urls, message):
        is_sending.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(notifier, "deliver", hang)
    server.core.problems.report("reload", "", "a typo")
    checks = asyncio.create_task(wait(server, 6))
    await is_sending.wait()
    stored = json.loads(await asyncio.to_thread(history_path(server.core.config).read_bytes))
    await cancel_and_wait(checks)
    assert stored["attempts"] == 1


def test_bad_urls_are_described_without_quoting_them_and_stop_no_other(mailbox, tmp_path):
    (tmp_path / "urls").write_text(f"# mine\r\n{SECRET}\r\n\r\n {mailbox.url} \r\n", encoding="utf-16")
    unreachable = f"json://127.0.0.1:{free_port()}/{SECRET}"
    urls = [unreachable, f"file://{tmp_path}/{SECRET}", f"file://{tmp_path}/urls"]
    outcome = asyncio.run(deliver(urls, Message("title", "body", "info")))
    assert (outcome.is_delivered, mailbox.messages) == (True, ["body"])
    assert outcome.error.split("; ") == [
        "a file of URLs cannot be read: No such file or directory",
        "URL 1: JSON could not be reached: Connection refused",
        "URL 2: it is not a valid Apprise URL, such as ntfys://ntfy.sh/TOPIC",
    ]


async def test_a_healthy_month_sends_only_heartbeats(start, mailbox, tmp_path):
    beats, status = [], 200

    async def receive(request):
        beats.append(request.path)
        return web.Response(status=status)

    application = web.Application()
    application.router.add_get("/{name}", receive)
    async with TestServer(application) as monitor:
        server = await start(urls=(mailbox.url,), heartbeat_url=str(monitor.make_url(f"/{SECRET}")))
        schedule = {"storage_type": "local", "path_prefix": str(tmp_path / "snapshots"), "interval": "24h", "retain": 3}
        await server.call("update", "sys/storage/raft/snapshot-auto/config/daily", schedule)
        for _ in range(30):
            server.clock.advance(86400)
            await take_due_snapshots(server)
            await server.reap()
            await wait(server, 7)
        assert (mailbox.messages, beats) == ([], [f"/{SECRET}"] * 210)
        status = 404
        await wait(server, 2)
        assert server.core.problems.job("heartbeat").problem.cause == "the heartbeat URL returned 404"
        status = 200
        await wait(server, 1)
        assert (server.core.problems.counts(), len(beats)) == ({}, 213)
        await server.seal()
        await wait(server, 2)
        assert len(beats) == 213


@pytest.fixture
async def monitor():
    """A service like healthchecks.io, with the check ``/known``."""

    async def receive(request):
        server.beats += 1
        return web.Response(text="OK" if request.path == "/known" else "OK (not found)")

    application = web.Application()
    application.router.add_get("/{name}", receive)
    async with TestServer(application) as server:
        server.beats = 0
        yield server


async def test_an_advance_notice_is_sent_but_only_a_failure_stops_the_heartbeat(start, mailbox, monitor):
    server = await start(urls=(mailbox.url,), heartbeat_url=str(monitor.make_url("/known")))
    server.core.problems.replace("ca_expiry", {"pki/": AdvanceNotice("it expires")})
    await wait(server, 7)
    assert (len(mailbox.messages), monitor.beats) == (1, 7)
    server.core.problems.replace("ca_expiry", {"pki/": "it has expired"})
    await wait(server, 2)
    assert monitor.beats == 7


async def test_a_heartbeat_for_an_unknown_check_is_a_problem(start, monitor):
    server = await start(heartbeat_url=str(monitor.make_url("/misspelt")))
    await wait(server, 1)
    assert "a check that does not exist" in server.core.problems.job("heartbeat").problem.cause


async def test_unusable_urls_are_a_problem_before_a_message_needs_them(start, mailbox, monitor, tmp_path):
    file = tmp_path / "urls"
    await asyncio.to_thread(file.write_text, f"{mailbox.url}\nnfty://127.0.0.1/{SECRET}\n/etc/{SECRET}")
    server = await start(urls=(f"file://{file}",), heartbeat_url=str(monitor.make_url("/known")))
    await server.notifier.check_urls()
    (problem,) = (await server.call("read", "sys/problems")).data["problems"]
    assert problem["cause"] == (
        "notifications would fail: URL 2: it is not a valid Apprise URL, such as ntfys://ntfy.sh/TOPIC; "
        "URL 3: it is a path, so it must start with file://"
    )
    await wait(server, 7)
    await asyncio.to_thread(file.write_text, mailbox.url)
    await server.notifier.check_urls()
    assert (server.core.problems.counts(), mailbox.messages, monitor.beats) == ({}, [], 7)


@pytest.mark.usefixtures("real_helpers")
def test_a_failed_delivery_names_its_cause(mailbox, tmp_path):
    def deny(request, body):
        raise ErrorResponse(401, {"topic": SECRET})

    certificate = CertificateAuthority(tmp_path).issue("server")
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificate.cert, certificate.key)
    mailbox.is_full, path = True, f"{SECRET}?cto=60&rto=60"
    with serve_json(deny) as plain, serve_json(deny, context) as tls, socket.create_server(("127.0.0.1", 0)) as silent:
        causes = {
            f"json://{plain}/{path}": "JSON returned status 401",
            f"jsons://{tls}/{path}": "JSON has an untrusted TLS certificate: unable to get local issuer certificate",
            f"jsons://127.0.0.1:{mailbox.port}/{path}": (
                "JSON failed the TLS handshake: check that it uses TLS on this port"
            ),
            f"json://127.0.0.1:{silent.getsockname()[1]}/{SECRET}?rto=0.1": "JSON did not respond in time",
            mailbox.url: "E-Mail returned SMTP status 452",
        }
        outcome = asyncio.run(deliver(list(causes), Message("title", "body", "info")))
    assert outcome.error.split("; ") == [f"URL {number}: {cause}" for number, cause in enumerate(causes.values(), 1)]


async def test_an_exit_is_reported_once_and_only_by_the_owner_of_the_data(start, mailbox, tmp_path):
    server = await start(urls=(mailbox.url,))
    config = server.core.config
    await wait(server, 1)
    await asyncio.to_thread(notify_of_exit, config)
    missing = replace(config, storage=StorageConfig(type="raft", options={"path": str(tmp_path / "missing")}))
    await asyncio.to_thread(notify_of_exit, missing)
    assert mailbox.messages == []
    del server.notifier
    # The thread that has saved the file may still refer to it, which keeps it locked.
    await eventually(lambda: asyncio.to_thread(lambda: bool(HistoryFile(history_path(config)))), ignoring=OSError)
    for _ in range(3):
        await asyncio.to_thread(notify_of_exit, config)
    (message,) = mailbox.messages
    assert message.startswith("Caveau on pi has a problem: the server has exited with an error.")


@pytest.mark.simulated
async def test_a_problem_of_the_whole_cluster_is_reported_once(tmp_path, monkeypatch):
    messages = []

    async def record(urls, message):  # a simulation has no subprocesses
        messages.append(message.body.partition(".")[0].replace(socket.gethostname(), "pi"))
        return Outcome(True, "")

    monkeypatch.setattr(notifier, "deliver", record)
    monkeypatch.setattr(notifier, "check_urls", lambda urls: asyncio.sleep(0, ""))
    monkeypatch.setenv("CAVEAU_NOTIFY_URLS", "json://unused")
    monkeypatch.setattr("caveau.tests.simulation.servers.load", lambda paths: _with_short_delay(load(paths)))
    async with three_servers(tmp_path) as servers:
        for node in servers.nodes.values():
            node.problems.report("reload", "", "a typo")
        await asyncio.sleep(40)
        servers.nodes["c"].problems.report("seal", "", "a lost key")
        await asyncio.sleep(40)
    assert messages == [
        "Caveau on pi has a problem: the configuration was not reloaded",
        "Caveau on pi has a problem: a seal is failing",
    ]


def _with_short_delay(config):
    return replace(config, notify=replace(config.notify, delay=20))


def test_the_environment_overrides_the_block_and_errors_quote_no_url(tmp_path):
    file = tmp_path / "server.hcl"
    file.write_text('notify {\n urls = ["a://b"]\n delay = "1m"\n}')
    variables = {"CAVEAU_NOTIFY_URLS": "mailto://a?to=b,c", "CAVEAU_HEARTBEAT_URL": ""}
    assert load([str(file)], variables).notify == NotifyConfig(urls=("mailto://a?to=b,c",), delay=60)
    with pytest.raises(ConfigError, match="CAVEAU_HEARTBEAT_URL: expected an http") as error:
        load([str(file)], {"CAVEAU_HEARTBEAT_URL": f"hc-ping.com/{SECRET}"})
    assert SECRET not in str(error.value)
    file.write_text(f'notify "ntfy://host/{SECRET}" {{}}')
    ((_, notice),) = load([str(file)], {}).notices
    assert notice.endswith('unknown directive "ntfy://..." in notify')


def test_the_setup_removes_the_quotes_around_a_url_and_rejects_other_text():
    url = "mailtos://me:it's mine@example.org"
    for pasted in (f" {url}\r\n", f'"{url}"', f"'{url}'", f"<{url}>", f"`{url}`", f"\u201c{url}\u201d"):
        assert parse_pasted_url(pasted) == url
    for pasted in ("", "ntfy.sh/topic", f"# {url}", f"CAVEAU_NOTIFY_URLS='{url}'", "file:///urls"):
        with pytest.raises(CommandError, match="needs an Apprise URL"):
            parse_pasted_url(pasted)
