"""Credentials keep working and stay revocable across an upgrade, which revives no revoked token."""

import pytest
from caveau.tests.server.identity.credentials.test_revoking_all_sessions import move_alias
from caveau.tests.support.installation import Installation
from caveau.tests.support.peers import CAVEAU
from caveau.tests.support.released import NEWEST, V0_4, command, parameter
from caveau.tests.support.waiting import until
from caveau.tests.support.webhooks import WATCH


class User:
    """Holds a service token and a batch token with a lease each, and a webhook."""

    def __init__(self, api, name):
        self.name, self.hook = name, f"sys/events/webhooks/{name}"
        logins = [api.log_in(name, token_policies="watch,ssh", token_type=kind) for kind in ("service", "batch")]
        self.entity, self.tokens = logins[0]["entity_id"], [auth["client_token"] for auth in logins]
        self.leases = [api.write("ssh/creds/a", {"ip": "10.0.0.1"}, token).body["lease_id"] for token in self.tokens]
        api.write(self.hook, {"url": api.server.address, "event_types": ["kv-v2/data-write"]}, self.tokens[0])

    def works(self, api):
        """Return the set of the results of using each credential."""
        leases = (api.call("POST", "sys/leases/lookup", {"lease_id": lease}).ok for lease in self.leases)
        return {*map(api.accepts, self.tokens), *leases, not api.require("GET", self.hook).warnings}

    def recover(self, api, entity=""):
        api.write(f"identity/entity/id/{entity or self.entity}/lost-phone")
        until(lambda: self.works(api) == {False})


def prepare(api):
    api.write("sys/mounts/ssh", {"type": "ssh"})
    api.write("ssh/roles/a", {"key_type": "otp", "default_user": "a", "cidr_list": "10.0.0.0/8"})
    api.write("sys/policies/acl/watch", {"policy": WATCH})
    api.policy("ssh", {"ssh/creds/a": ["update"]})


@pytest.mark.slow
@pytest.mark.parametrize("release", [parameter(V0_4)])
def test_credentials_work_and_can_be_revoked_after_an_upgrade(release, tmp_path):
    storage = 'storage "sqlite" { path = "$HOME/data" }'
    old = Installation(tmp_path, storage, program=command(release))
    with old.running() as api:
        prepare(api)
        ann, bob = User(api, "ann"), User(api, "bob")
    with Installation(tmp_path, storage, old.token).running() as api:
        eve, kim = User(api, "eve"), User(api, "kim")
        assert ann.works(api) == {True}
        for user in (ann, eve):
            user.recover(api, move_alias(api, user.entity))
        assert [user.works(api) for user in (ann, eve, bob, kim)] == [{False}, {False}, {True}, {True}]
        kim.recover(api)


@pytest.mark.slow
@pytest.mark.parametrize("release", [pytest.param(NEWEST, marks=pytest.mark.long)])
@pytest.mark.parametrize("is_leader_upgraded", [False, True])
def test_both_nodes_of_a_mixed_cluster_accept_and_reject_the_same(release, tmp_path, is_leader_upgraded):
    versions = [command(release), CAVEAU]

    def node(name, version, token=""):
        return Installation(tmp_path / name, 'storage "raft" { path = "$HOME/data" }', token, version)

    first = node("a", versions[is_leader_upgraded])
    with (
        first.running() as leader,
        node("b", versions[not is_leader_upgraded], first.token).running(join=leader) as api,
    ):
        prepare(leader)
        ann, bob = User(leader, "ann"), User(leader, "bob")
        until(lambda: ann.works(api) == bob.works(api) == {True})
        ann.recover(api, move_alias(leader, ann.entity) if is_leader_upgraded else "")
        assert (ann.works(leader), bob.works(api)) == ({False}, {True})
