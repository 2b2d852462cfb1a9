"""A server with secrets, certificates, transit keys, users and MFA, and what its API may return after any damage."""

import asyncio
import base64
import os
import random
from dataclasses import dataclass
from unittest.mock import patch

import bcrypt
import orjson
from caveau.common.clock import FakeClock
from caveau.common.errors import CaveauError
from caveau.engines.pki import certificate_builder
from caveau.storage.inmem import InmemStore
from caveau.tests.server.harness import Server
from cryptography import x509

from .conftest import History, RecordingStore, write_snapshot

DENIED, DAMAGED = "denied", "damaged"
SECRETS = 12


@dataclass
class Model:
    """``expected`` has the result of each probe before the damage. ``DENIED`` stands for access that was revoked.

    ``needs`` has the storage keys on which each probe depends. ``mounts`` has the mount table entries by UUID.
    """

    history: History
    older: dict
    probes: dict
    expected: dict
    needs: dict
    mounts: dict

    async def observe(self, server, name):
        try:
            return await self.probes[name](server) or DENIED
        except CaveauError as error:
            return DAMAGED if error.status == 500 else DENIED


class WatchedStore(InmemStore):
    def __init__(self, entries):
        super().__init__()
        self.replace(entries)
        self.read_keys = set()

    async def get(self, key):
        self.read_keys.add(key)
        return await super().get(key)

    async def list(self, prefix, after="", limit=0):
        names = await super().list(prefix, after, limit)
        self.read_keys.update(prefix + name for name in names)
        return names


def secret_value(number, version):
    return f"{number}.{version} " * 40


def request(op, path, body=None, token=None, *, field):
    """Return a probe for one field of a response."""

    async def probe(server):
        response = await server.call(op, path, body, token)
        return (orjson.loads(orjson.dumps(response.data)) or {}).get(field)

    return probe


def login(name, mount="userpass"):
    async def probe(server):
        response = await server.call("update", f"auth/{mount}/login/{name}", {"password": "correct-horse"}, "")
        return bool(response.auth["client_token"])

    return probe


def certificate_probes(serial):
    async def has_no_revocation_time(server):
        return (await server.call("read", f"pki/cert/{serial}")).data["revocation_time"] == 0

    async def is_not_in_crl(server):
        await server.call("read", "pki/crl/rotate")
        crl = x509.load_pem_x509_crl((await server.call("read", "pki/cert/crl")).data["certificate"].encode())
        return crl.get_revoked_certificate_by_serial_number(int(serial.replace(":", ""), 16)) is None

    return {f"certificate {serial}": has_no_revocation_time, f"CRL {serial}": is_not_in_crl}


async def _record(directory):
    store = RecordingStore()
    await store.open()
    server = await Server(store).start(("kv-v2", "pki", "transit"))

    async def write(path, **body):
        return await server.call("update", path, body)

    async def put(number, version):
        await write(f"kv-v2/data/{number}", data={"value": secret_value(number, version)})

    async def encrypt():
        return (await write("transit/encrypt/key", plaintext=base64.b64encode(b"text").decode())).data["ciphertext"]

    for number in range(SECRETS):
        await put(number, 1)
    # Unlike those of ECDSA, the signatures of Ed25519 have a fixed length.
    await write("pki/root/generate/internal", common_name="CA", key_type="ed25519", ttl="100h")
    await write("pki/roles/lan", allow_any_name=True, key_type="ed25519", ttl="1h")
    serials = [(await write("pki/issue/lan", common_name="a.lan")).data["serial_number"] for _ in range(3)]
    await write("pki/revoke", serial_number=serials[0])
    await write("transit/keys/key")
    ciphertexts = [await encrypt()]
    await write("sys/auth/userpass", type="userpass")
    password_hash, entities = bcrypt.hashpw(b"correct-horse", bcrypt.gensalt(5)).decode(), {}
    for name in ("ann", "deleted", "disabled", "enforced"):
        await write(f"auth/userpass/users/{name}", password_hash=password_hash)
        entities[name] = (await write(f"auth/userpass/login/{name}", password="correct-horse")).auth["entity_id"]
    await write("sys/auth/strict", type="userpass")
    await write("auth/strict/users/ann", password_hash=password_hash)
    for name in ("allow", "deny"):
        await server.policy(name, 'path "kv-v2/*" { capabilities = ["read"] }')
    policies = {"valid": ["allow"], "revoked": ["allow"], "restricted": ["allow", "deny"]}
    tokens = {name: await server.token(names, no_parent=True) for name, names in policies.items()}
    older = store.copy()

    for number in range(SECRETS // 2):
        await put(number, 2)
    await write("kv-v2/delete/0", versions=[1])
    await write("kv-v2/destroy/1", versions=[1])
    await server.call("delete", "kv-v2/metadata/2")
    await write("pki/revoke", serial_number=serials[1])
    await server.call("read", "pki/crl/rotate")
    await write("transit/keys/key/rotate")
    await write("transit/keys/key/config", min_decryption_version=2)
    ciphertexts.append(await encrypt())
    await server.call("delete", "auth/userpass/users/deleted")
    await write(f"identity/entity/id/{entities['disabled']}", disabled=True)
    method = (await write("identity/mfa/method/totp", issuer="home")).data["method_id"]
    await write("identity/mfa/login-enforcement/a", mfa_method_ids=method, identity_entity_ids=entities["enforced"])
    accessor = (await server.call("read", "sys/auth/strict")).data["accessor"]
    await write("identity/mfa/login-enforcement/b", mfa_method_ids=method, auth_method_accessors=accessor)
    await server.policy("deny", 'path "kv-v2/*" { capabilities = ["deny"] }')
    await write("auth/token/revoke", token=tokens["revoked"])
    history = History([*store.batches], store.copy(), directory / "old.snap", server.keys, server.root, "")

    probes = {f"login {name}": login(name) for name in entities} | {"login strict": login("ann", "strict")}
    probes |= {f"token {name}": request("read", "kv-v2/data/9", None, tokens[name], field="data") for name in tokens}
    for version in (1, 2):
        body = {"ciphertext": ciphertexts[version - 1]}
        probes[f"transit {version}"] = request("update", "transit/decrypt/key", body, field="plaintext")
        for number in range(SECRETS):
            probes[f"{number}/{version}"] = request("read", f"kv-v2/data/{number}", {"version": version}, field="data")
    for serial in serials:
        probes |= certificate_probes(serial)
    model = Model(history, older, probes, {}, {}, {mount.entry.uuid: mount.entry for mount in server.tenant.router})
    await server.seal()
    for name in probes:  # each on a server of its own, whose caches are empty
        server = Server(WatchedStore(history.entries))
        server.keys, server.root = history.keys, history.root
        await server.unseal()
        model.expected[name] = await model.observe(server, name)
        model.needs[name] = {*server.store.read_keys}
        await server.seal()
    return model


def record_model(directory, seed=0):
    """The seed determines the order and the sizes of the entries, and so which entries share a sector."""
    random_bytes = random.Random(seed).randbytes
    with (
        patch.object(os, "urandom", random_bytes),
        patch.object(random, "_urandom", random_bytes),
        patch.object(certificate_builder, "system_time", FakeClock().time),  # serial numbers start with the time
    ):
        model = asyncio.run(_record(directory))
    write_snapshot(model.history.snapshot, sorted((key.encode(), value) for key, value in model.older.items()))
    return model
