"""Stored policies keep the meaning that they had when a previous release wrote them."""

import hvac
import orjson
import pytest
from caveau.server.access.policy.upgrade import omitted_value
from caveau.server.offline.diagnose import run
from caveau.server.version_history import VERSIONS_KEY
from caveau.tests.server.harness import Server
from caveau.tests.support.peers import CAVEAU, CAVEAU_CONFIG, server_at
from caveau.tests.support.released import python
from caveau.tests.support.waiting import until

RULE = 'path "cubbyhole/{{identity.entity.metadata.team}}/key" { capabilities = ["read"] }'
SLASHES = "allow_slashes_in_identity_templates"
OLD, NEW, OTHER = (f"1.21.0+caveau.0.1.0+g{commit}" for commit in ("8a6bddba", "c20ecf6a", "12345678"))
RAFT_CONFIG = CAVEAU_CONFIG.replace('"sqlite"', '"raft"').replace("caveau.db", "data")


@pytest.mark.parametrize(
    ("versions", "modified", "expected"),
    [
        ([OLD], 15, False),
        ([NEW], 15, True),
        ([NEW], 0, True),  # adopted, with its time on the old server
        ([OLD, NEW], 25, True),
        ([OLD, NEW], 15, None),  # NEW may have been active before OLD too
        ([NEW, OLD], 15, None),
        ([NEW, OTHER], 15, None),
        ([OTHER], 15, None),
        ([], 15, None),
    ],
)
def test_the_version_history_tells_which_release_wrote_a_policy(versions, modified, expected):
    history = [{"version": version, "installed": 10 * (index + 1)} for index, version in enumerate(versions)]
    assert omitted_value(modified, history) is expected


async def test_an_ambiguous_policy_denies_slashes_and_is_logged_until_it_is_written_again(caplog):
    server = await Server().start()
    namespace = (await server.call("update", "sys/namespaces/team")).data["id"]

    async def as_an_unknown_version(txn):
        for name, text in (("a%2Fb", RULE), ("plain", 'path "a" { capabilities = ["read"] }')):
            txn.put(f"namespaces/{namespace}/sys/policy/{name}", orjson.dumps({"text": text, "version": 1}))
        txn.put(VERSIONS_KEY, orjson.dumps([{"version": OTHER, "installed": 0, "build_date": ""}]))

    async def log_of_a_restart():
        caplog.clear()
        await server.seal()
        await server.unseal()
        return caplog.text

    await server.tenant.store.run(as_an_unknown_version)
    for _ in range(2):
        assert "ambiguous policies: team/sys/policies/acl/a/b. " in await log_of_a_restart()
    assert (await server.call("read", "team/sys/policies/acl/a/b")).data[SLASHES] is False
    await server.call("patch", "team/sys/policies/acl/a/b", {SLASHES: True})
    assert await server.keys_stored("core/ambiguous-policies/") == []
    assert "ambiguous" not in await log_of_a_restart()
    assert (await server.call("read", "team/sys/policies/acl/a/b")).data[SLASHES] is True
    await server.seal()


@pytest.mark.slow
@pytest.mark.parametrize("config", [CAVEAU_CONFIG, RAFT_CONFIG], ids=["sqlite", "raft"])
def test_policies_keep_their_meaning_across_upgrades(releases, tmp_path, config):
    programs = {release: [*python(directory), "-m", "caveau"] for release, directory in releases.items()}
    keys = {}

    def run_version(program, prefix):
        """Start a version, write two policies with it, and return what all policies allow and the log."""
        with server_at(tmp_path, program, config) as server:
            client = hvac.Client(server.address)
            if not keys:
                keys.update(client.sys.initialize(1, 1))
            client.sys.submit_unseal_key(keys["keys"][0])
            until(lambda: client.sys.read_health_status(method="HEAD").status_code == 200)
            client.token = keys["root_token"]
            for name, value in (("allow", True), ("deny", False)):
                client.write_data(f"sys/policies/acl/{prefix}-{name}", data={"policy": RULE, SLASHES: value})
            names = [name for name in client.list("sys/policies/acl")["data"]["keys"] if "-" in name]
            allowed = {name: client.read(f"sys/policies/acl/{name}")["data"][SLASHES] for name in names}
            client.adapter.close()
            return allowed, server.log.read_text()

    run_version(programs["8a6bddb"], "first")
    run_version(programs["c20ecf6a"], "second")
    allowed, log = run_version(CAVEAU, "current")
    expected = {
        f"{prefix}-{name}": name == "allow" for prefix in ("first", "second", "current") for name in ("allow", "deny")
    }
    assert allowed == expected
    assert "ambiguous policies: sys/policies/acl/first-deny. " in log
    report = run([str(tmp_path / "server.hcl")], skip=["listener"])
    assert "These policies are ambiguous: first-deny (namespace ID root)." in repr(report)
