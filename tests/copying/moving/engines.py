"""Fills a server's engines from a seed, changes them, and checks on another server that the copy works."""

import random
from base64 import b64encode

from caveau.cli.http.client import APIError
from caveau.engines.transit.keytypes import KEY_TYPES
from cryptography import x509

INPUT = b64encode(b"payroll").decode()
OPERATIONS = {  # what is made on the old server, and the route and field that check it on the new one
    "encrypt": ("ciphertext", "decrypt", "plaintext"),
    "sign": ("signature", "verify", "valid"),
    "hmac": ("hmac", "verify", "valid"),
    "cmac": ("cmac", "verify", "valid"),
}
SETTINGS = [  # Servers omit some of these from a read once they are cleared.
    ("auth/token/roles/ci", "token_bound_cidrs", ["192.0.2.0/24"], []),
    ("auth/token/roles/ci", "token_num_uses", 5, 0),
    ("auth/token/roles/ci", "disallowed_policies", ["admin"], []),
    ("auth/k8s/role/web", "audience", "vault", ""),
    ("auth/k8s/role/web", "token_policies", ["shop"], []),
    ("sys/mounts/ssh/tune", "audit_non_hmac_request_keys", ["ip"], [""]),
    ("ssh/config/zeroaddress", "roles", ["otp"], None),
]


def read(client, path):
    try:
        return (client.read(path) or {}).get("data") or {}
    except APIError:
        return {}


def attempt(client, path, **fields):
    try:
        return (client.write(path, fields) or {}).get("data") or {"done": True}
    except APIError:
        return {}


class Engines:
    def __init__(self, client, seed):
        self.client, self.random = client, random.Random(seed)
        self.keys, self.results, self.revoked, self.cleared, self.deleted = {}, [], [], [], []
        for path, kind in (("transit", "transit"), ("vpn", "pki"), ("ssh", "ssh")):
            client.write(f"sys/mounts/{path}", {"type": kind})
        client.write("sys/auth/k8s", {"type": "kubernetes"})
        client.write("auth/k8s/role/web", {"bound_service_account_names": "a", "bound_service_account_namespaces": "b"})
        client.write("ssh/roles/otp", {"key_type": "otp", "default_user": "pi", "cidr_list": "192.0.2.0/24"})
        for path, name, value, _ in SETTINGS:
            client.write(path, {name: value})
        for kind in (*KEY_TYPES, "mldsa-44", "mldsa-65", "mldsa-87"):
            if attempt(client, f"transit/keys/{kind}", type=kind, **({"key_size": 32} if kind == "hmac" else {})):
                self.keys[kind] = f"transit/keys/{kind}"
                self._use(kind)
        for name in ("main", "retired"):
            fields = {"common_name": name, "issuer_name": name, "key_name": name, "key_type": "ec", "ttl": "100h"}
            client.write("vpn/root/generate/internal", fields)
        client.write("vpn/roles/web", {"allow_any_name": True, "key_type": "ec", "ttl": "10h"})
        client.write("vpn/config/crl", {"auto_rebuild": seed % 2 == 0})
        self._revoke()

    def _use(self, kind):
        for operation, (field, *_) in OPERATIONS.items():
            if result := attempt(self.client, f"transit/{operation}/{kind}", input=INPUT, plaintext=INPUT).get(field):
                self.results.append((kind, operation, result))

    def _revoke(self):
        for _ in range(self.random.randint(1, 3)):
            issued = attempt(self.client, "vpn/issue/web", common_name="laptop")
            self.client.write("vpn/revoke", {"serial_number": issued["serial_number"]})
            self.revoked.append(issued["certificate"])

    def update(self):
        """Make changes that a second copy can bring to the new server."""
        for kind in self.random.sample([kind for kind in self.keys if "rsa" not in kind], 5):
            self.client.write(f"transit/keys/{kind}/rotate", {})
            self._use(kind)
        self._revoke()

    def remove(self):
        """Clear settings and delete a CA, which a copy must repeat or list."""
        self.cleared = self.random.sample(SETTINGS, 5)
        for path, name, _, empty in self.cleared:
            self.client.delete(path) if empty is None else self.client.write(path, {name: empty})
        for kind in ("issuer", "key"):
            self.client.delete(f"vpn/{kind}/retired")
            self.deleted.append(kind)

    def findings(self, new, output):
        """Yield the kind and the detail of each difference that the ``output`` of the copy does not list."""
        listed = {kind for kind, path in self.keys.items() if f"  {path}: " in output}
        for kind, path in self.keys.items():
            if read(new, path).get("type") != (None if kind in listed else kind):
                yield "a key has another type", kind
        if extra := set((new.list("transit/keys") or {})["data"]["keys"]) - self.keys.keys():
            yield "a key is left behind", str(extra)
        for kind, operation, result in self.results:
            field, route, proof = OPERATIONS[operation]
            checked = attempt(new, f"transit/{route}/{kind}", input=INPUT, **{field: result})
            if kind not in listed and checked.get(proof) not in (True, INPUT):
                yield "a key does not work", f"{kind} {operation}"
        crl = x509.load_pem_x509_crl(read(new, "vpn/cert/crl")["certificate"].encode())
        for pem in self.revoked:
            if (
                crl.get_revoked_certificate_by_serial_number(x509.load_pem_x509_certificate(pem.encode()).serial_number)
                is None
            ):
                yield "the CRL lacks a certificate", ""
        if not read(new, "vpn/key/main"):
            yield "a key has lost its name", ""
        for path, name, value, _ in SETTINGS:
            is_cleared = any(each[:2] == (path, name) for each in self.cleared)
            is_listed = any(line.startswith(f"  {path}: ") and name in line for line in output.splitlines())
            if is_listed != (is_cleared and read(new, path).get(name) == value):
                yield (
                    "a cleared setting stays in silence" if is_cleared else "an equal setting is listed",
                    f"{path} {name}",
                )
        for kind in self.deleted:
            if f"  vpn/{kind}/{read(new, f'vpn/{kind}/retired').get(f'{kind}_id')}\n" not in output:
                yield "a deleted CA stays in silence", kind
