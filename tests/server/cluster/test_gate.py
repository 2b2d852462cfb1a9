"""Forward auth on standbys, and next to a node of a release without it."""

import os
import signal

import pytest
from caveau.server.http.replication_state import Index
from caveau.tests.support.gate import LOGIN, VERIFIER, Visitor, protect
from caveau.tests.support.installation import RAFT, Installation
from caveau.tests.support.released import V0_10, command
from caveau.tests.support.waiting import until

TOKEN_ENDPOINT = "identity/oidc/provider/default/token"


def test_a_standby_checks_logins_until_it_is_cut_off(tmp_path):
    with Installation(tmp_path / "a", RAFT).running() as active:
        protect(active)
        with Installation(tmp_path / "b", RAFT, active.server.token).running(join=active) as standby:
            ann, bob = (Visitor(active.log_in(name)["client_token"]).enter(standby) for name in ("ann", "bob"))
            assert ann.open(standby).headers["Remote-Email"] == ""
            index = {"X_Vault_Index": Index("", 1).text()}
            active.write("auth/token/revoke", {"token": bob.token})
            assert bob.open(standby, **index).status_code == 302
            assert ann.open(standby, **index).status_code == 200
            os.kill(active.server.pid, signal.SIGSTOP)
            try:
                assert ann.open(standby, **index).status_code == 503
            finally:
                os.kill(active.server.pid, signal.SIGCONT)


@pytest.mark.long
def test_an_older_node_gives_no_token_for_a_cookie_and_still_revokes_it(tmp_path):
    with Installation(tmp_path / "a", RAFT).running() as new:
        protect(new)
        settings = {"client_id": "other", "client_type": "public", "refresh_token_ttl": "720h"}
        new.write("identity/oidc/client/other", settings | {"assignments": "allow_all"})
        auth = new.log_in("ann")
        ann, pending = Visitor(auth["client_token"]).enter(new), Visitor(auth["client_token"])
        code = pending.code(new)
        with Installation(tmp_path / "b", RAFT, new.server.token, command(V0_10)).running(join=new) as old:

            def has_handed_over():
                if new.call("GET", "sys/leader").body.get("is_self"):
                    new.call("POST", "sys/step-down")
                return old.call("GET", "sys/leader").body.get("is_self") and old.accepts(ann.token)

            until(has_handed_over)
            assert (ann.open(old).status_code, ann.open(new).status_code) == (404, 200)
            entity_id, _, secret = ann.cookies[LOGIN].partition(".")
            redemption = {"code_verifier": pending.cookies[VERIFIER], "code": code}
            grants = [
                {
                    "grant_type": "authorization_code",
                    "redirect_uri": "https://app.example/.caveau/callback",
                    **redemption,
                },
                {"grant_type": "refresh_token", "refresh_token": ann.cookies[LOGIN]},
                {"grant_type": "refresh_token", "refresh_token": f"hvo_refresh_{entity_id}.{secret[:32]}.{secret}"},
            ]
            for client_id in ("app", "other"):
                assert not any(
                    old.call("POST", TOKEN_ENDPOINT, grant | {"client_id": client_id}, "").ok for grant in grants
                )
            assert not old.accepts(ann.cookies[LOGIN])
            assert ann.open(new).status_code == 200
            old.write("auth/userpass/users/ann", {"password": "another one"})
            assert ann.open(new).status_code == 302
