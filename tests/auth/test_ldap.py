"""LDAP logins against a real ``slapd``."""

import asyncio
import contextlib
import json
import socket

import pytest
from caveau.common.errors import InvalidRequest, PermissionDenied
from caveau.framework.totp import Totp
from caveau.tests.server.harness import Server
from caveau.tests.server.leaking import lock_down, rotate_across
from caveau.tests.support.peers import REFUSING_ADDRESS
from caveau.tests.support.problems import appears, clears
from caveau.tests.support.silent_peers import silent_peer

from . import directory
from .directory import BASE, GROUPS, PEOPLE, READER, READER_PASSWORD

MOUNT = "auth/ldap/"
BIND_FAILED = r"^ldap operation failed: failed to bind as user$"
UNREACHABLE = "the directory cannot be reached"
MISCONFIGURED = "the directory does not work with the configuration"
MOVED = "url or rotation_url has changed: requests there now use the stored bindpass"
SEARCHING = {"binddn": READER, "bindpass": READER_PASSWORD}


@pytest.fixture
async def server(ldap):
    server = await Server().start()
    await server.call("update", "sys/auth/ldap", {"type": "ldap"})
    basic = {"url": ldap.url, "userdn": PEOPLE, "userattr": "uid", "groupdn": GROUPS}
    await server.call("update", MOUNT + "config", basic | SEARCHING)
    for group in ("dev", "staff", "everyone"):
        await server.call("update", MOUNT + f"groups/{group}", {"policies": group})
    yield server
    await server.seal()


async def configure(server, **settings):
    if settings.keys() & {"url", "rotation_url"}:
        settings = {"bindpass": READER_PASSWORD} | settings
    return await server.call("update", MOUNT + "config", settings)


async def login(server, username="ann", password="correct-horse"):
    return (await server.call("update", MOUNT + f"login/{username}", {"password": password}, token="")).auth


async def assert_rejected(server, username, password, problem=BIND_FAILED):
    with pytest.raises(InvalidRequest, match=problem):
        await login(server, username, password)


@pytest.mark.parametrize("path", [MOUNT + "config", "ldap/config"])
async def test_a_wrong_bind_password_is_tried_only_once(server, ldap, monkeypatch, path):
    """Each failed bind counts towards the directory's lockout, and a script saves the same password in every run."""

    async def save(password):
        fields = {"url": ldap.url, "binddn": READER, "bindpass": password}
        return (await server.call("update", path, fields, headers={"X-Caveau-Advice": "true"})).warnings

    monkeypatch.setattr("caveau.framework.trials._TIMEOUT_SECONDS", 60)  # The machine may be busy.
    await server.call("update", "sys/mounts/ldap", {"type": "ldap"})
    (warning,) = await save("wrong")
    assert "does not accept binddn and bindpass" in warning
    assert not await save("wrong")
    assert not await save(f"{READER_PASSWORD}\n" if path.startswith(MOUNT) else READER_PASSWORD)


@pytest.mark.parametrize(("path", "fields", "warning"), [
    (MOUNT, {"userdn": f"ou=typo,{BASE}"}, "userdn 'ou=typo"),
    (MOUNT, {"groupdn": f"ou=typo,{BASE}"}, "groupdn 'ou=typo"),
    (MOUNT, {"userdn": GROUPS}, "matches (uid=*)"),
    (MOUNT, {"userattr": "employeeNumber"}, "matches (employeeNumber=*)"),
    (MOUNT, {"userdn": BASE}, ""),
    ("ldap/", {"userdn": f"ou=typo,{BASE}"}, "userdn 'ou=typo"),
    ("ldap/", {"userdn": PEOPLE}, ""),
])  # fmt: skip
async def test_changed_searches_are_tried(server, ldap, monkeypatch, path, fields, warning):
    monkeypatch.setattr("caveau.framework.trials._TIMEOUT_SECONDS", 60)  # The machine may be busy.
    await server.call("update", "sys/mounts/ldap", {"type": "ldap"})
    await server.call("update", "ldap/config", {"url": ldap.url} | SEARCHING)
    response = await server.call("update", path + "config", fields, headers={"X-Caveau-Advice": "true"})
    assert [warning in text for text in response.warnings] == [True] * bool(warning)


async def test_an_invalid_filter_that_was_adopted_can_be_corrected(server, monkeypatch):
    with monkeypatch.context() as patch:  # Adoption stores an invalid configuration, and reports it.
        patch.setattr("caveau.auth.ldap.config.Config.check", lambda self: None)
        patch.setattr("caveau.auth.ldap.config.Config.searches", [])
        await configure(server, userfilter="(uid={{.Login}})")
    await configure(server, userfilter="(uid={{.Username}})")
    assert await login(server)


async def test_a_login_with_a_wrong_base_does_not_blame_the_network(server):
    await configure(server, userdn=f"ou=typo,{BASE}")
    await assert_rejected(server, "ann", "correct-horse", MISCONFIGURED)


async def test_a_user_logs_in_with_the_policies_of_groups(server):
    await server.call("update", MOUNT + "users/Ann", {"policies": "P", "groups": "Night"})
    await server.call("update", MOUNT + "groups/Night", {"policies": "night"})
    auth = await login(server)
    assert auth["policies"] == ("default", "dev", "night", "p")
    assert auth["metadata"] == {"username": "ann"}
    assert (await login(server, "ANN"))["entity_id"] == auth["entity_id"]
    assert (await login(server, "bob", "bobs"))["policies"] == ("default", "everyone")


@pytest.mark.advisory("CVE-2026-55770", "HCSEC-2025-33", "CVE-2025-13357")
@pytest.mark.parametrize("bind_settings", [SEARCHING, {"binddn": ""}, {"binddn": "", "discoverdn": True}])
async def test_invalid_credentials_are_rejected(server, bind_settings):
    """Covers both ways to find the user: searching for the DN, and building it from the user name."""
    await configure(server, **bind_settings)
    await login(server)
    for username, password in (
        ("ann", "wrong"), ("nobody", "correct-horse"), ("*", "correct-horse"), ("ann)(uid=*", "correct-horse"),
        (f"ann,{PEOPLE}", "correct-horse"), ("a*", "correct-horse"), ("ann\ufe00", "correct-horse"),
        ("ann", "\u00ad"), ("ann", "x" * 5000), ("ann", "\ud800"), ('"', "x"), ("#", "x"), ("\\", "x"),
    ):  # fmt: skip
        await assert_rejected(server, username, password)
    await assert_rejected(server, "ann\x00", "correct-horse", "non-printable")
    await assert_rejected(server, " ", "x", "empty or reserved")
    await assert_rejected(server, "ann", "", "password cannot be of zero length")
    await configure(server, deny_null_bind=False)
    await assert_rejected(server, "ann", "", "password cannot be of zero length")


@pytest.mark.advisory("CVE-2026-55770")
@pytest.mark.parametrize("bind_settings", [SEARCHING, {"binddn": ""}])
async def test_names_with_special_characters(server, bind_settings):
    await configure(server, **bind_settings)
    await server.call("update", MOUNT + 'users/o, "zoë" (*)', {"policies": "z"})
    assert (await login(server, 'o, "zoë" (*)', "zoës"))["policies"] == ("default", "z")


@pytest.mark.parametrize("bind_settings", [SEARCHING, {"binddn": ""}, {"username_as_alias": True}])
async def test_a_user_is_one_entity_however_the_name_is_typed(server, bind_settings):
    await configure(server, **bind_settings)
    names = ("ann", "ANN", " ann ", "\uff41nn")
    assert len({(await login(server, name))["entity_id"] for name in names}) == 1
    await assert_rejected(server, "ann\ufe0f", "correct-horse")


@pytest.mark.advisory("HCSEC-2025-20", "CVE-2025-6013", "CVE-2025-55001")
@pytest.mark.parametrize("bind_settings", [SEARCHING, {"binddn": ""}, {"username_as_alias": True}])
async def test_no_spelling_of_a_name_bypasses_the_mfa_of_its_entity(server, bind_settings):
    await configure(server, **bind_settings)
    entity = (await login(server))["entity_id"]
    method = (await server.call("update", "identity/mfa/method/totp", {"issuer": "test"})).data["method_id"]
    enforcement = {"mfa_method_ids": [method], "identity_entity_ids": [entity]}
    await server.call("update", "identity/mfa/login-enforcement/ann", enforcement)
    await server.call("update", "identity/mfa/method/totp/admin-generate", {"method_id": method, "entity_id": entity})
    assert (await login(server))["mfa_requirement"]
    for name in ("ANN", "Ann", " ann", "ann ", "  ann  ", "ann\t", "\u00a0ann", "\uff41nn", "an\u00adn", "ann\u200b"):
        with contextlib.suppress(InvalidRequest):
            auth = await login(server, name)
            assert (auth["client_token"], bool(auth["mfa_requirement"])) == ("", True), name


async def test_a_user_enables_mfa_without_a_policy_for_it(server):
    token = (await login(server))["client_token"]
    enrollment = (await server.call("update", "identity/mfa/self/generate", token=token)).data
    assert enrollment["account_name"] == "ann"
    app = Totp(enrollment["key"])
    now = app.counter(server.clock.time())
    enabled = await server.call("update", "identity/mfa/self/enable", {"key": app.key, "code": app.code(now)}, token)
    for passcode in (app.code(now + 1), enabled.data["recovery_codes"][0]):
        auth = await login(server, "ANN")
        assert not auth["client_token"]
        body = {
            "mfa_request_id": auth["mfa_requirement"]["mfa_request_id"],
            "mfa_payload": {"authenticator": [passcode]},
        }
        assert (await server.call("update", "sys/mfa/validate", body, "")).auth["client_token"]
    assert (await login(server, "bob", "bobs"))["client_token"]


async def test_a_multi_valued_userattr_fails_the_login(server, caplog):
    await configure(server, userfilter="(uid={{.Username}})", userattr="objectClass")
    await assert_rejected(server, "ann", "correct-horse", MISCONFIGURED)
    assert "several values of objectClass" in caplog.text
    await assert_rejected(server, "ann", "wrong")
    await configure(server, username_as_alias=True)
    await login(server)


async def test_an_empty_userfilter_is_the_default(server):
    assert not (await configure(server, userfilter="")).warnings
    await login(server)


async def test_passwords_from_files_that_end_in_a_newline(server):
    await configure(server, bindpass=READER_PASSWORD + "\n")
    assert await login(server, password="correct-horse\r\n")


async def test_names_in_upper_and_lower_case(server):
    await configure(server, case_sensitive_names=True)
    await server.call("update", MOUNT + "groups/Dev", {"policies": "exact"})
    assert (await login(server))["policies"] == ("default", "exact")


async def test_nested_groups(server):
    await configure(server, groupdn=PEOPLE, groupfilter="(uid={{.Username}})", groupattr="memberOf")
    assert (await login(server))["policies"] == ("default", "dev", "staff")


async def test_more_groups_than_the_size_limit(server):
    kinds = "(|(objectClass=groupOfNames)(objectClass=organizationalUnit))"
    await configure(server, groupfilter=kinds, groupdn=BASE)
    assert (await login(server))["policies"] == ("default", "dev", "everyone", "staff")


async def test_groups_read_anonymously_and_in_pages(server):
    await configure(server, max_page_size=1, groupfilter="(objectClass=groupOfNames)")
    assert (await login(server))["policies"] == ("default", "dev", "everyone", "staff")
    await configure(server, anonymous_group_search=True, max_page_size=-1)
    assert (await login(server))["policies"] == ("default", "everyone", "staff")


@pytest.fixture
def active_directory(ldap):
    with directory.active_directory(ldap.port) as url:
        yield url


async def test_active_directory(server, active_directory):
    """Logins by user principal name, and groups by security identifier."""
    await configure(server, url=active_directory, binddn="", upndomain="house.example", use_token_groups=True)
    assert (await login(server))["policies"] == ("default", "everyone")
    assert (await login(server, "ANN"))["entity_id"] == (await login(server))["entity_id"]
    for username in ("nobody", "ann@house.example", f"uid=ann,{PEOPLE}"):
        await assert_rejected(server, username, "correct-horse")


@pytest.mark.parametrize("bind_settings", [SEARCHING, {"binddn": ""}])
async def test_logins_by_the_name_before_windows_2000(server, active_directory, bind_settings):
    await configure(server, url=active_directory, upndomain="house.example", **bind_settings)
    with pytest.raises(InvalidRequest):
        await login(server, "alee")
    await configure(server, enable_samaccountname_login=True)
    assert (await login(server, "alee"))["entity_id"] == (await login(server))["entity_id"]


async def test_a_search_by_user_principal_name(server):
    await configure(server, upndomain="house.example", userattr="cn")
    assert (await login(server))["policies"] == ("default", "dev")
    for username in ("Ann Lee", "bob", "ann@house.example"):
        await assert_rejected(server, username, "correct-horse")


async def test_encrypted_connections(server, ldap, caplog):
    for settings in ({"url": ldap.tls_url}, {"url": ldap.url, "starttls": True}):
        certificate, key = ldap.client
        await configure(server, certificate=certificate, **settings)
        await assert_rejected(server, "ann", "correct-horse", UNREACHABLE)
        assert "certificate verify failed" in caplog.text
        caplog.clear()
        await configure(server, certificate=ldap.ca, client_tls_cert=certificate, client_tls_key=key)
        await login(server)
        await configure(server, certificate=certificate, insecure_tls=True, tls_max_version="tls13")
        await login(server)
        await configure(server, insecure_tls=False)


async def test_the_next_url_if_one_cannot_be_reached(server, ldap, caplog):
    with contextlib.closing(socket.socket()) as closed:
        closed.bind(("127.0.0.1", 0))  # and does not listen
        nowhere = f"ldap://127.0.0.1:{closed.getsockname()[1]}"
        await configure(server, url=f"{nowhere}, {ldap.url}")
        await login(server)
        await configure(server, url=nowhere)
        await assert_rejected(server, "ann", "correct-horse", UNREACHABLE)
        assert f"{nowhere}: " in caplog.text


@pytest.fixture
def busy():
    with directory.busy_directory() as url:
        yield url


async def test_the_next_url_if_one_is_busy(server, ldap, busy, caplog):
    await configure(server, url=f"{busy},{ldap.url}")
    await login(server)
    await configure(server, url=busy)
    for _ in range(6):  # these failures must not count toward a lockout
        await assert_rejected(server, "ann", "correct-horse", UNREACHABLE)
    assert "could not verify the password: busy" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scheme", "kind", "setting"),
    [
        ("ldaps", "never responds", "connection_timeout"),
        pytest.param("ldap", "never responds", "request_timeout", marks=pytest.mark.long),
        pytest.param("ldap", "drops packets", "connection_timeout", marks=pytest.mark.long),
    ],
)
async def test_the_next_url_if_one_is_silent(server, ldap, scheme, kind, setting):
    with silent_peer(kind) as port:
        timeouts = {"connection_timeout": 3600, "request_timeout": 3600, setting: 1}
        await configure(server, url=f"{scheme}://127.0.0.1:{port},{ldap.url}", **timeouts)
        await login(server)


async def test_a_hanging_directory_delays_only_its_own_logins(server):
    await server.call("update", "sys/auth/slow", {"type": "ldap"})
    with socket.create_server(("127.0.0.1", 0), backlog=100) as silent:
        url = f"ldap://127.0.0.1:{silent.getsockname()[1]}"
        await server.call("update", "auth/slow/config", {"url": url, "request_timeout": 60})
        slow = [
            asyncio.create_task(server.call("update", "auth/slow/login/ann", {"password": "x"}, token=""))
            for _ in range(40)
        ]
        await login(server)
        assert not any(task.done() for task in slow)
        silent.close()
        for task in slow:
            with pytest.raises(InvalidRequest, match=UNREACHABLE):
                await task


async def test_a_wrong_bind_password_locks_out_nobody(server, caplog):
    await configure(server, bindpass="wrong")
    for _ in range(6):
        await assert_rejected(server, "ann", "correct-horse", MISCONFIGURED)
    assert "does not accept binddn and bindpass" in caplog.text
    await configure(server, **SEARCHING)
    await login(server)


@pytest.mark.advisory("HCSEC-2025-16", "CVE-2025-6004", "CVE-2025-54998")
async def test_lockout_whatever_the_spelling(server):
    for username in ("ann", "ANN", "\uff41nn", " ann", "Ann "):
        await assert_rejected(server, username, "wrong")
    with pytest.raises(PermissionDenied):
        await login(server)


async def test_renewal_queries_the_directory_again(server):
    await configure(server, token_policies="Ops")
    token = (await login(server))["client_token"]
    assert (await server.call("update", "auth/token/renew-self", token=token)).auth["renewable"]
    await server.call("update", MOUNT + "groups/dev", {"policies": "other"})
    with pytest.raises(InvalidRequest, match="policies have changed"):
        await server.call("update", "auth/token/renew-self", token=token)


async def test_rotation_of_the_bind_password(server, ldap):
    await server.call("update", MOUNT + "config/rotate-root")
    try:
        await login(server)
        data = (await server.call("read", MOUNT + "config")).data
        assert data["binddn"] == READER
        assert "bindpass" not in data
        await configure(server, **SEARCHING)
        await assert_rejected(server, "ann", "correct-horse", MISCONFIGURED)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def test_the_new_bind_password_follows_its_policy(server, ldap):
    policy = 'length = 20\nrule "charset" { charset = "k" }'
    await server.call("update", "sys/policies/password/letters", {"policy": policy})
    await configure(server, **SEARCHING, password_policy="letters")
    try:
        await server.call("update", MOUNT + "config/rotate-root")
        await configure(server, **SEARCHING | {"bindpass": "k" * 20})
        await login(server)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def accepts_initial_password(ldap):
    """Return whether the directory accepts the initial password of the READER account."""
    import ldap3

    def bind():
        connection = ldap3.Connection(ldap3.Server(ldap.url, get_info=ldap3.NONE), READER, READER_PASSWORD)
        try:
            return connection.bind()
        finally:
            connection.unbind()

    return await asyncio.to_thread(bind)


async def test_rotation_by_schedule(server, ldap):
    async def pass_time(seconds):
        server.clock.advance(seconds)
        await server.reap()

    await configure(server, rotation_period="24h")
    await configure(server, rotation_schedule="0 3 * * *", rotation_window="1h")
    data = (await server.call("read", MOUNT + "config")).data
    assert (data["rotation_period"], data["rotation_schedule"], data["rotation_window"]) == (0, "0 3 * * *", 3600)
    until_three = 86400 - (server.clock.now - 3 * 3600) % 86400
    await pass_time(until_three + 3700)  # the server was down for too long
    await appears(server.core, "rotation_missed", "bindpass")
    assert await accepts_initial_password(ldap)
    await configure(server, disable_automated_rotation=True)
    await pass_time(86400)
    assert await accepts_initial_password(ldap)
    await configure(server, disable_automated_rotation=False, rotation_period="24h")
    await pass_time(86399)
    assert await accepts_initial_password(ldap)
    try:
        await configure(server, rotation_url=f"ldap://{REFUSING_ADDRESS}")
        await pass_time(2)
        assert READER_PASSWORD not in (await appears(server.core, "scheduled_job", "bindpass")).cause
        assert await accepts_initial_password(ldap)
        await configure(server, rotation_url="")
        await pass_time(61)  # the next attempt
        await clears(server.core, "scheduled_job")
        await clears(server.core, "rotation_missed")
        assert not await accepts_initial_password(ldap)
        await login(server)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def test_a_replica_that_does_not_know_the_new_password_yet(server, ldap):
    await server.call("update", MOUNT + "config/rotate-root")
    await asyncio.to_thread(ldap.restore_reader)
    await login(server)
    server.clock.advance(86400)
    await assert_rejected(server, "ann", "correct-horse", MISCONFIGURED)


async def test_the_password_stays_when_the_address_changes(server, ldap):
    """Terraform sends only what has changed."""
    await configure(server, url="ldap://a.example")
    moved = await server.call("update", MOUNT + "config", {"url": ldap.url})
    assert moved.warnings == [MOVED]
    await login(server)


@pytest.mark.parametrize(("url", "moved"), [
    ("ldaps://a.example", False), ("ldap://a.example:389", False), ("ldaps://a.example/dc=house", False),
    ("ldap://a.example,", False), ("ldap://b.example", True), ("ldap://a.example:1389", True),
    ("ldaps://a.example,ldap://b.example", True),
])  # fmt: skip
async def test_the_same_server_may_get_the_password_over_tls(server, url, moved):
    await configure(server, url="ldap://a.example")
    assert (await server.call("update", MOUNT + "config", {"url": url})).warnings == ([MOVED] if moved else ())


async def test_there_is_a_warning_if_the_password_is_sent_without_tls_later(server):
    await configure(server, url="ldaps://a.example")
    assert (await server.call("update", MOUNT + "config", {"url": "ldap://a.example"})).warnings == [MOVED]


async def test_no_groups_without_a_filter(server):
    await configure(server, groupfilter="", userattr="uid")
    assert (await login(server))["policies"] == ("default",)


@pytest.fixture
def active_directory_with_tls(ldap):
    with directory.active_directory(ldap.port, ldap.tls) as url:
        yield url


async def test_rotation_in_active_directory(server, ldap, active_directory_with_tls):
    await configure(server, schema="ad")
    with pytest.raises(InvalidRequest, match="only over TLS"):
        await server.call("update", MOUNT + "config/rotate-root")
    await configure(server, rotation_url=active_directory_with_tls, certificate=ldap.ca)
    try:
        await server.call("update", MOUNT + "config/rotate-root")
        assert not await accepts_initial_password(ldap)
        await login(server)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def test_an_interrupted_rotation(server, ldap, monkeypatch):
    """The directory has accepted the new password, but this server initially fails to store it."""
    from caveau.auth.ldap import LdapLogins

    def fail_once(*args, **options):
        monkeypatch.setattr(LdapLogins, "_store_password", real)  # The recovery can begin before the request has ended.
        raise RuntimeError("power failure")

    real = LdapLogins._store_password
    monkeypatch.setattr(LdapLogins, "_store_password", fail_once)
    with pytest.raises(RuntimeError):
        await server.call("update", MOUNT + "config/rotate-root")
    try:
        await server.wait_for_intents()
        await login(server)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


@pytest.mark.parametrize(("has_arrived", "is_repeated"), [(False, False), (False, True), (True, False)])
async def test_a_password_from_before_a_lockdown_does_not_stay(server, ldap, has_arrived, is_repeated):
    from caveau.auth.ldap.directory import Directory

    try:
        leaked = await rotate_across(
            lock_down,
            server,
            MOUNT + "config/rotate-root",
            (Directory, "replace_password"),
            has_arrived=has_arrived,
            is_repeated=is_repeated,
        )
        await login(server)
        await configure(server, **SEARCHING | {"bindpass": leaked})
        await assert_rejected(server, "ann", "correct-horse", MISCONFIGURED)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def test_users_log_in_during_a_rotation(server, ldap, monkeypatch):
    """The directory already has the new password, but this server has not stored it yet."""
    from caveau.auth.ldap.directory import Directory

    real, loop = Directory.replace_password, asyncio.get_running_loop()

    def replace_password(self, new):
        real(self, new)
        asyncio.run_coroutine_threadsafe(login(server), loop).result()

    monkeypatch.setattr(Directory, "replace_password", replace_password)
    try:
        await server.call("update", MOUNT + "config/rotate-root")
        await login(server)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def test_a_directory_that_finishes_the_change_later(server, ldap, monkeypatch):
    from caveau.auth.ldap.directory import Directory
    from caveau.framework.clients.ldap.connection import DirectoryError

    real, new_passwords = Directory.replace_password, []

    def hang(self, new):
        new_passwords.append(new)
        monkeypatch.setattr(Directory, "replace_password", real)
        raise DirectoryError("no answer in time")

    monkeypatch.setattr(Directory, "replace_password", hang)
    with pytest.raises(InvalidRequest, match=UNREACHABLE):
        await server.call("update", MOUNT + "config/rotate-root")
    try:
        await server.wait_for_intents()
        await asyncio.to_thread(ldap.restore_reader, new_passwords[0])
        await login(server)
    finally:
        await asyncio.to_thread(ldap.restore_reader)


async def test_a_cancelled_request_sends_no_password(ldap):
    """Even if it is cancelled before there is a connection."""
    from caveau.auth.ldap.config import Config
    from caveau.auth.ldap.directory import Directory
    from caveau.framework.clients.ldap.connection import DirectoryError

    directory = Directory(Config(url=ldap.url, userdn=PEOPLE, userattr="uid"))
    directory.abort()
    with pytest.raises(DirectoryError, match="cancelled"):
        await asyncio.to_thread(directory.log_in, "ann", "correct-horse")


async def test_without_a_bind_account_there_is_nothing_to_rotate(server):
    await configure(server, binddn="")
    with pytest.raises(InvalidRequest, match="set binddn and bindpass first"):
        await server.call("update", MOUNT + "config/rotate-root")


INVALID_SETTINGS = [
    ({"url": "directory"}, "url must have the form"),
    ({"url": "ldap://a:x"}, "url must have the form"),
    ({"url": ","}, "url must have the form"),
    ({"url": "ldap://ann:pw@a"}, "url must have the form"),
    ({"userfilter": "(uid="}, "invalid userfilter: not a filter"),
    ({"userfilter": "({{.UserDN}}=x)"}, "it can contain {{.UserAttr}} and {{.Username}}"),
    ({"groupfilter": "{{if .Username}}"}, "no other template actions"),
    ({"tls_min_version": "tls13"}, "'tls_max_version' must be greater"),
    ({"tls_min_version": "ssl3"}, "unsupported tls_min_version"),
    ({"certificate": "x"}, "no certificates in PEM"),
    ({"client_tls_cert": "x"}, "both client_tls_cert and client_tls_key"),
    ({"client_tls_cert": "x", "client_tls_key": "y"}, "are not a certificate and its key"),
    ({"dereference_aliases": "x"}, "unsupported dereference_aliases"),
    ({"schema": "racf"}, "unsupported schema"),
    ({"rotation_url": "x"}, "url must have the form"),
    ({"rotation_schedule": "soon"}, "not a cron expression"),
    ({"rotation_period": "1h", "binddn": ""}, "set binddn and bindpass first"),
]  # fmt: skip


async def test_invalid_settings_are_rejected(server):
    for settings, problem in INVALID_SETTINGS:
        with pytest.raises(InvalidRequest, match=problem):
            await configure(server, **settings)
    await login(server)


async def test_read_and_list_responses(server):
    await server.call("update", MOUNT + "users/Ann", {"policies": "b,A", "groups": "Dev,x"})
    assert (await server.call("read", MOUNT + "users/ann")).data == {"policies": ["a", "b"], "groups": "dev,x"}
    assert (await server.call("list", MOUNT + "users")).data == {"keys": ["ann"]}
    await server.call("update", MOUNT + "groups/team/ops", {"policies": "ops"})
    assert (await server.call("list", MOUNT + "groups")).data == {"keys": ["dev", "everyone", "staff", "team/ops"]}
    await server.call("delete", MOUNT + "users/ANN")
    response = await configure(server, userfilter="(mail={{.Username}})")
    assert "entity alias" in response.warnings[0]
    await configure(server, userattr="sAMAccountName", max_page_size=-1)
    data = (await server.call("read", MOUNT + "config")).data
    assert READER_PASSWORD not in json.dumps(data)
    assert (data["userattr"], data["max_page_size"]) == ("samaccountname", -1)  # as stored in Terraform's state


@pytest.mark.parametrize("is_on", [False, True])
async def test_a_new_user_can_get_their_name_and_address_from_the_directory(server, is_on):
    await server.call("update", "sys/auth/ldap/tune", {"options": {"use_provider_profile": str(is_on).lower()}})
    entity = (await server.call("read", f"identity/entity/id/{(await login(server, 'Ann'))['entity_id']}")).data
    assert (entity["name"] == "ann", entity["metadata"] == {"email": "ann@example.com"}) == (is_on, is_on)


async def test_guesses_from_the_internet_reach_the_directory_only_up_to_the_mounts_threshold(server):
    await server.call("update", "sys/auth/ldap/tune", {"user_lockout_config": {"lockout_threshold": 3}})
    guesses = [
        server.call(
            "update", MOUNT + "login/ann", {"password": "wrong"}, "", remote_address=address, login_listener=True
        )
        for address in (f"203.0.113.{host}" for host in range(10))
    ]
    errors = await asyncio.gather(*guesses, return_exceptions=True)
    assert [isinstance(error, PermissionDenied) for error in errors] == [False] * 3 + [True] * 7
    assert await login(server)
