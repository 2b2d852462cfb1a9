"""The auth methods of a real OpenBao return the same responses after a migration from its snapshot."""

import json
import time
from collections.abc import AsyncIterator
from typing import Any

import orjson
import pytest
from caveau.common.errors import InvalidRequest
from caveau.server.offline.adoption.migration import migrate_server
from caveau.server.offline.adoption.old_server import OldServer
from caveau.storage.vault_data import OldBarrier
from caveau.storage.vault_data.barrier import combine_unseal_key, unwrap_root_key
from caveau.storage.vault_data.sources import read_old_entries
from caveau.tests.server.harness import Server
from caveau.tests.server.offline.adoption.test_peer import CONFIG, Bao, SourceSnapshot
from caveau.tests.support.adopting import InMemoryCopy
from caveau.tests.support.peers import bao_server_sealed, free_port
from caveau.tests.support.tools import needs_cel

from .test_cert import CA, PEM, Identity, revocation_list
from .test_jwt import pem, token

pytestmark = [pytest.mark.peer, needs_cel]

REVOKED = Identity("web", CA)
WRITTEN = {
    "userpass/users/ann": {"password": "correct-horse", "token_policies": "app", "token_ttl": "1h",
                           "token_bound_cidrs": "127.0.0.0/8", "token_type": "service"},
    "userpass/users/old": {"password": "x", "policies": "app", "ttl": "1h", "bound_cidrs": "::1"},
    "approle/role/web": {"token_policies": "app", "secret_id_ttl": "24h", "secret_id_num_uses": 3, "period": "2h"},
    "approle/role/open": {"bind_secret_id": False, "secret_id_bound_cidrs": "127.0.0.1/32,10.0.0.0/8"},
    "jwt/config": {"jwt_validation_pubkeys": pem(), "bound_issuer": "https://issuer", "default_role": "ci"},
    "jwt/role/ci": {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault", "clock_skew_leeway": "5s",
                    "bound_claims": {"groups": ["dev"]}, "claim_mappings": {"email": "mail"}, "num_uses": 7},
    "jwt/role/people": {"user_claim": "sub", "allowed_redirect_uris": "http://127.0.0.1/cb", "max_age": 60},
    "jwt/cel/role/ci": {"cel_program": {"expression": "claims.sub == 'ann' ? pb.Auth{policies: ['p']} : pb.Auth{}"}},
    "kubernetes/config": {"kubernetes_host": "https://127.0.0.1:1", "kubernetes_ca_cert": CA.pem,
                          "disable_local_ca_jwt": True},
    "kubernetes/role/web": {"bound_service_account_names": "web", "bound_service_account_namespaces": "shop",
                            "audience": "a", "token_max_ttl": "3h"},
    "cert/certs/web": {"certificate": CA.pem, "allowed_common_names": "web*", "required_extensions": "", "ttl": 60},
    "cert/config": {"disable_binding": True, "ocsp_cache_size": 7},
    "cert/crls/own": {"crl": revocation_list(REVOKED).public_bytes(PEM).decode()},
}  # fmt: skip


@pytest.fixture(scope="module")
def old(tmp_path_factory: pytest.TempPathFactory) -> SourceSnapshot:
    snapshot = tmp_path_factory.mktemp("old") / "snapshot"
    with bao_server_sealed(CONFIG.replace("$CLUSTER", str(free_port()))) as server:
        bao = Bao(server)
        bao.start()
        for kind in {path.partition("/")[0] for path in WRITTEN}:
            bao("POST", f"sys/auth/{kind}", {"type": kind})
        for path, body in WRITTEN.items():
            bao("POST", f"auth/{path}", body)
        issued = bao("POST", "auth/approle/role/web/secret-id", {"metadata": '{"host": "a"}'})["data"]
        bao.tokens["secret_id"] = issued["secret_id"]
        bao.tokens["role_id"] = bao("GET", "auth/approle/role/web/role-id")["data"]["role_id"]
        snapshot.write_bytes(bao.raw("GET", "sys/storage/raft/snapshot"))
        responses = {(f"auth/{path}", "read"): bao("GET", f"auth/{path}")["data"] for path in WRITTEN}
        lookup = "auth/approle/role/web/secret-id/lookup"
        responses[lookup, "update"] = bao("POST", lookup, {"secret_id": issued["secret_id"]})["data"]
    return SourceSnapshot(dict(read_old_entries(snapshot)), bao.key, bao.tokens, responses)


@pytest.fixture
async def server(old: SourceSnapshot) -> AsyncIterator[Server]:
    server, copy = Server(), InMemoryCopy(old.entries)
    server.clock.now = time.time()
    await server.start()
    report = await migrate_server(
        OldServer(copy, OldBarrier(copy, unwrap_root_key(copy, combine_unseal_key([old.key])))), server.tenant
    )
    assert not [item for item in report.warnings if item.path.startswith("auth/")]
    yield server
    await server.core.stop()


def normalize(data: Any) -> Any:
    """Remove irrelevant differences from a response.

    Caveau never returns null for an empty value, and its timestamps have microsecond precision. OpenBao does not return
    ``ocsp_max_retries``.
    """
    return {
        name: value[:26].rstrip("0Z") if name.endswith("_time") else value
        for name, value in data.items()
        if value and name != "ocsp_max_retries"
    }


async def test_everything_is_shown_as_before(old: SourceSnapshot, server: Server) -> None:
    for (path, op), expected in old.responses.items():
        body = {"secret_id": old.tokens["secret_id"]} if op == "update" else {}
        actual = json.loads(orjson.dumps((await server.call(op, path, body)).data))
        assert normalize(actual) == normalize(expected), path


async def test_clients_log_in_with_their_existing_credentials(old: SourceSnapshot, server: Server) -> None:
    async def login(path: str, body: dict[str, str], **request: Any) -> Any:
        return (await server.call("update", f"auth/{path}", body, token="", **request)).auth

    assert (await login("userpass/login/ann", {"password": "correct-horse"}))["lease_duration"] == 3600
    auth = await login("approle/login", {name: old.tokens[name] for name in ("role_id", "secret_id")})
    assert auth["metadata"] == {"host": "a", "role_name": "web"}
    assert (await login("jwt/login", {"jwt": token()}))["num_uses"] == 7
    assert "p" in (await login("jwt/cel/login", {"jwt": token(), "role": "ci"}))["policies"]
    assert await login("cert/login", {}, peer_certificates=(Identity("web", CA).der,))
    with pytest.raises(InvalidRequest, match="no chain matching all constraints"):
        await login("cert/login", {}, peer_certificates=(REVOKED.der,))
