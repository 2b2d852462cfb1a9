"""After a snapshot of a real OpenBao is migrated, every readable path returns the same data as before."""

import json
import re
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import Any

import orjson
import pytest
from caveau.common.errors import CaveauError
from caveau.server.offline.adoption.migration import migrate_server
from caveau.server.offline.adoption.old_server import OldServer
from caveau.storage.vault_data import OldBarrier
from caveau.storage.vault_data.barrier import combine_unseal_key, unwrap_root_key
from caveau.storage.vault_data.sources import read_old_entries
from caveau.tests.server.harness import Server
from caveau.tests.support.adopting import InMemoryCopy
from caveau.tests.support.peers import bao_server_sealed, free_port, wait_for_kv_v2

from .conftest import restart
from .test_peer import CONFIG, Bao, SourceSnapshot

pytestmark = pytest.mark.peer

SETUP_WRITES: dict[str, Any] = {
    "sys/policies/acl/app": {"policy": 'path "secret/*" { capabilities = ["read"] }'},
    "sys/policies/password/short": {"policy": 'length = 12\nrule "charset" { charset = "abc" }'},
    "sys/config/cors": {"enabled": True, "allowed_origins": "https://a.example.com", "allow_credentials": True},
    "sys/quotas/rate-limit/all": {"rate": 5000},
    "sys/mounts/legacy": {"type": "generic", "config": {"default_lease_ttl": "2h"}, "description": "old"},
    "legacy/a/b": {"x": 1},
    "sys/mounts/legacy/tune": {
        "max_lease_ttl": "3h",
        "audit_non_hmac_request_keys": "a",
        "listing_visibility": "unauth",
        "allowed_response_headers": "X-R",
        "passthrough_request_headers": "X-P",
    },
    "sys/mounts/secret": {"type": "kv", "options": {"version": "2"}},
    "sys/mounts/transit": {"type": "transit"},
    "transit/keys/app": {"type": "aes256-gcm96", "exportable": True},
    "transit/keys/app/rotate": {},
    "transit/keys/app/config": {"min_decryption_version": 2, "auto_rotate_period": "48h"},
    "transit/keys/sign": {"type": "ed25519"},
    "transit/config/keys": {"disable_upsert": True},
    "sys/mounts/pki": {"type": "pki"},
    "pki/root/generate/internal": {"common_name": "Root", "issuer_name": "first", "key_type": "ec"},
    "pki/roles/web": {"allow_any_name": True, "max_ttl": "24h", "allowed_ip_sans_cidr": "10.0.0.0/8,fd00::/8"},
    "pki/roles/strict": {
        "allowed_domains": "a.example",
        "allow_bare_domains": True,
        "allow_ip_sans": False,
        "allow_localhost": False,
        "allow_wildcard_certificates": False,
        "allowed_other_sans": "1.2.3;UTF8:x*",
        "allowed_serial_numbers": "1*",
        "allowed_uri_sans": "u*",
        "allowed_user_ids": "id*",
        "client_flag": False,
        "cn_validations": "email",
        "key_type": "ec",
        "key_bits": 384,
        "key_usage": "DigitalSignature",
        "not_after_bound": "forbid",
        "not_before_bound": "forbid",
        "use_csr_common_name": False,
        "use_csr_sans": False,
        "ttl": "1h",
        "max_ttl": "2h",
    },
    "pki/config/crl": {"expiry": "50h", "auto_rebuild": True, "ocsp_disable": True},
    "pki/cel/roles/web": {"cel_program": {"expression": "'refused'"}},
    "pki/issue/web": {"common_name": "a.example.com"},
    "sys/mounts/ssh": {"type": "ssh"},
    "ssh/roles/admins": {"key_type": "ca", "allow_user_certificates": True, "allowed_users": "ann"},
    "ssh/roles/strict": {
        "key_type": "ca",
        "allow_user_certificates": True,
        "allowed_users": "ann",
        "allowed_extensions": "permit-pty",
        "allowed_critical_options": "force-command",
        "default_critical_options": {"force-command": "/x"},
        "allowed_user_key_lengths": {"rsa": [2048]},
        "ttl": "1h",
        "max_ttl": "2h",
        "not_before_duration": "90s",
    },
    "ssh/roles/otp": {
        "key_type": "otp",
        "default_user": "ann",
        "cidr_list": "10.0.0.0/8",
        "exclude_cidr_list": "10.1.0.0/16",
    },
    "sys/mounts/totp": {"type": "totp"},
    "totp/keys/ann": {"generate": True, "issuer": "Shop", "account_name": "ann"},
    "sys/auth/userpass": {"type": "userpass"},
    "auth/userpass/users/ann": {"password": "correct-horse", "token_ttl": "1h", "token_policies": "app"},
    "auth/userpass/login/ann": {"password": "correct-horse"},
    "sys/auth/approle": {"type": "approle"},
    "auth/approle/role/web": {"token_policies": "app", "secret_id_ttl": "24h"},
    "auth/approle/role/strict": {
        "secret_id_bound_cidrs": "10.0.0.0/8",
        "secret_id_num_uses": 4,
        "token_num_uses": 9,
        "token_bound_cidrs": "10.0.0.0/8",
        "token_no_default_policy": True,
    },
    "auth/token/roles/ci": {"allowed_policies": "app", "orphan": True},
    "auth/token/roles/strict": {
        "allowed_entity_aliases": "a*",
        "allowed_policies_glob": "g*",
        "disallowed_policies": "x",
        "renewable": False,
        "disallowed_policies_glob": "y*",
        "path_suffix": "ext",
        "token_bound_cidrs": "10.0.0.0/8",
        "token_num_uses": 5,
        "token_explicit_max_ttl": "50h",
        "token_no_default_policy": True,
        "token_type": "service",
    },
    "sys/auth/userpass/tune": {"token_type": "batch", "user_lockout_config": {"lockout_threshold": "4"}},
    "identity/entity": {"name": "off", "disabled": True, "policies": "app"},
    "identity/group": {"name": "staff", "policies": "app", "metadata": {"a": "b"}},
    "identity/mfa/method/totp": {"issuer": "Shop", "method_name": "phone"},
    "identity/oidc/key/app": {"algorithm": "ES256", "allowed_client_ids": "*"},
    "identity/oidc/role/app": {"key": "app", "ttl": "1h"},
    "identity/oidc/client/shop": {"redirect_uris": "http://127.0.0.1/cb", "assignments": "allow_all"},
}
_PATH_PREFIXES = ("auth/", "identity/", "legacy/", "pki/", "ssh/", "sys/", "totp/keys", "transit/keys")
_LIST_PATHS = {"pki/cert": "pki/certs", "pki/issuer": "pki/issuers", "pki/key": "pki/keys"}
"""Paths that list the names of objects, where they differ from the objects' own path."""
_SKIPPED_PATHS = re.compile(
    "sys/(config/state|generate|ha-|health|host|in-flight|init|internal|key-status|leader|leases/count|loggers|metrics"
    "|monitor|namespaces|plugins|policy|pprof|raw|rekey|replication|rotate|seal|storage|tools|unseal|version|wrapping)"
    "|accessors|acme|bind-secret-id|crl|detailed/acl|locked-users|rotate$"
    "|/(authorize|callback|generate|oidc/provider/.*/userinfo|rotate|tidy)"
)
"""Paths that describe the server rather than its data, are random, differ on purpose, or have side effects."""
_IGNORED_FIELDS = {
    # OpenBao returns different values, or none.
    "mount_type", "running_plugin_version", "serial_number_source", "group_by",
    "deprecation_status",  # earlier releases also show it for a mount of type generic
    "bound_cidr_list",
    "authority_key_id", "enable_aia_url_templating", "max_startup_backoff_duration", "min_startup_backoff_duration",
    "created_by", "deleted_by", "last_updated_by", "signature_bits", "allow_slashes_in_identity_templates",
    "allowed_headers", "issuer", "local", "ocsp_cache_size", "revocation_queue_safety_buffer", "ttl", "uuid",
}  # fmt: skip


def readable_paths(bao: Bao) -> Iterator[tuple[str, str]]:
    """Yield the method and path of everything that can be read or listed on the source server."""
    for template, entry in bao("GET", "sys/internal/specs/openapi")["paths"].items():
        if "get" not in entry or not template[1:].startswith(_PATH_PREFIXES) or _SKIPPED_PATHS.search(template):
            continue
        only_lists = any(
            parameter["name"] == "list" and parameter.get("required")
            for parameter in entry["get"].get("parameters", ())
        )
        paths = [""]
        for part in template.strip("/").split("/"):
            paths = [f"{path}{name}/" for path in paths for name in (list_names(bao, path) if "{" in part else [part])]
        for path in paths:
            yield "LIST" if only_lists else "GET", path.strip("/")


@cache
def list_names(bao: Bao, folder: str) -> list[str]:
    folder = folder.strip("/")
    if folder in ("sys/auth", "sys/mounts"):
        return [path.strip("/") for path in bao("GET", folder)["data"]]
    try:
        return [name for name in bao("LIST", _LIST_PATHS.get(folder, folder))["data"]["keys"] if not name.endswith("/")]
    except AssertionError:  # The list is empty.
        return []


def normalize(data: Any) -> Any:
    """Normalize a response for comparison: drop empty values and fractional seconds, and sort lists."""
    if isinstance(data, dict):
        return {name: normalize(value) for name, value in data.items() if value and name not in _IGNORED_FIELDS}
    if isinstance(data, list):
        return sorted((normalize(item) for item in data), key=str)
    if isinstance(data, str) and re.match(r"\d{4}-\d\d-\d\dT", data):
        return data[:19]
    return data


@pytest.fixture
def old(tmp_path: Path) -> SourceSnapshot:
    snapshot, responses = tmp_path / "snapshot", {}
    with bao_server_sealed(CONFIG.replace("$CLUSTER", str(free_port()))) as peer:
        bao = Bao(peer)
        bao.start()
        for path, body in SETUP_WRITES.items():
            bao("POST", path, body)
        wait_for_kv_v2(replace(peer, token=bao.token), "secret")
        for method, path in readable_paths(bao):
            with suppress(AssertionError, ValueError, KeyError, TypeError):  # an error, or not JSON
                responses[path, method.replace("GET", "read").lower()] = bao(method, path)["data"]
        snapshot.write_bytes(bao.raw("GET", "sys/storage/raft/snapshot"))
    return SourceSnapshot(dict(read_old_entries(snapshot)), bao.key, {"root": bao.token}, responses)


async def test_every_path_returns_the_same_data(old: SourceSnapshot) -> None:
    server, copy = Server(), InMemoryCopy(old.entries)
    server.clock.now = time.time()
    await server.start()
    await migrate_server(
        OldServer(copy, OldBarrier(copy, unwrap_root_key(copy, combine_unseal_key([old.key])))), server.tenant
    )
    await restart(server)
    differences = {}
    for (path, method), before in old.responses.items():
        try:
            response = await server.call(method, path, token=old.tokens["root"])
            after = json.loads(orjson.dumps(response.data))
        except CaveauError as error:
            after = str(error)
        if normalize(after) != normalize(before):
            differences[method, path] = (normalize(before), normalize(after))
    await server.core.stop()
    assert len(old.responses) > 100
    assert not differences
