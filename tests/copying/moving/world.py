"""Builds a source server from a seed, and changes it. It uses only the HTTP API, so the server can also be Vault."""

import json
import random
import select
from base64 import b32encode
from dataclasses import dataclass, field
from http.client import HTTPConnection
from urllib.parse import parse_qs, quote, urlsplit

import bcrypt
from caveau.tests.support.waiting import until

AWKWARD_NAMES = ["/eve", "a//b", " lead", '"q"', "a:b", "Zoë", "a,b", "@f", "%2F", "a b", "a/b"]
INVALID_PATHS = ["x/", ".", "../name/staff", "a\nb", "a} ${b"]
"""Names that can stop a command altogether. One namespace lacks them, so that they do not hide other bugs."""
INJECTED_NAME = "plain.id} ${kv/vault.value} ${identity/entity/name/plain"
SECRETS = ["shared/wifi", "shared/${home}", "team/db", "team/keys/a b", "vault", "red/notes", "blue/notes"]
TOTP_PERIOD_SECONDS = 30_000_000  # No code expires during a test.
ENFORCEMENTS = "identity/mfa/login-enforcement"


class Api:
    """One namespace of a server."""

    def __init__(self, server, namespace=""):
        self.server, self.namespace = server, namespace
        self._connection = HTTPConnection(server.netloc, timeout=120)

    def close(self):
        self._connection.close()

    def call(self, method, path, body=None, token="root"):
        """Return the response's body, or None if the request has failed."""
        headers = {"X-Vault-Token": token, "X-Vault-Namespace": self.namespace}
        if self._connection.sock and select.select([self._connection.sock], [], [], 0)[0]:
            self._connection.close()  # The server has closed the idle connection.
        self._connection.request(method, f"/v1/{quote(path)}", None if body is None else json.dumps(body), headers)
        with self._connection.getresponse() as response:
            self.status, self._text = response.status, response.read()
        return json.loads(self._text or "{}") if self.status < 300 else None

    def require(self, method, path, body=None):
        response = self.call(method, path, body)
        if response is None:
            raise RuntimeError(f"{method} {path}: {self.status} {self._text}")
        return response.get("data") or {}

    def write(self, path, **fields):
        return self.require("POST", path, fields)

    def read(self, path):
        return (self.call("GET", path) or {}).get("data") or {}

    def listing(self, path):
        data = (self.call("LIST", path) or {}).get("data") or {}
        return data.get("key_info") or dict.fromkeys(data.get("keys") or ())

    def find(self, folder, name):
        """Return the ID of the object with this name, or an empty string."""
        return next((id for id, info in self.listing(folder).items() if info["name"] == name), "")


@dataclass
class Login:
    """A user or a machine. The lists have all credentials that it ever had, oldest first."""

    name: str
    is_machine: bool
    entity: str = ""  # its name
    entity_id: str = ""
    passwords: list[str] = field(default_factory=list)  # or secret IDs
    totp_keys: list[str] = field(default_factory=list)
    role_id: str = ""
    exists: bool = True


def password_hash(password):
    """Return a hash with the lowest cost that servers accept, and the same salt each time."""
    return bcrypt.hashpw(password.encode(), b"$2a$05$abcdefghijklmnopqrstuu").decode()


def rules(**capabilities):
    paths = {path: {"capabilities": [name]} for name, each in capabilities.items() for path in each}
    return json.dumps({"path": paths})


class World:
    """The contents of one namespace of the source. ``is_caveau`` adds the features that Vault lacks."""

    def __init__(self, api, seed, *, is_caveau, parent_method=""):
        self.api, self.is_caveau = api, is_caveau
        self.random = random.Random(f"{seed} {api.namespace}")
        self.users_mount = "auth/people"
        self.logins: list[Login] = []
        self.secrets = list(SECRETS)
        self.groups: dict[str, str] = {}
        is_mild = is_caveau and not api.namespace
        names = AWKWARD_NAMES + ([] if is_mild else INVALID_PATHS)
        self._names = self.random.sample(names, len(names))
        self._add_mounts()
        self.method = parent_method or api.write(
            "identity/mfa/method/totp", issuer="Home", period=TOTP_PERIOD_SECONDS, max_validation_attempts=100,
            method_name="phone" if is_mild else self.random.choice(["", "a} ${b"]),
        )["method_id"]  # fmt: skip
        for number in range(6):
            self.add_login(f"user{number}", is_machine=False, entity=self._names.pop())
        for number, entity in enumerate([f"machine-{seed}", "machine-old", self._names.pop()]):
            self.add_login(f"host{number}", is_machine=True, entity=entity)
        self.add_login("plain", is_machine=False, entity="")
        self._add_identity()
        self._add_policies()
        for login in self.logins[:-1]:
            self.assign(login)
        self.set_entity(self.logins[0], disabled=True)
        self.set_entity(self.logins[7], disabled=True)
        self._add_second_factors(everybody=bool(parent_method))

    def path(self, login):
        return f"auth/approle/role/{login.name}" if login.is_machine else f"{self.users_mount}/users/{login.name}"

    def _add_mounts(self):
        api = self.api
        api.write("sys/mounts/kv", type="kv", options={"version": "2"})
        until_ready(api)
        for name in self.secrets:
            self.put(name)
        api.require("DELETE", "kv/data/red/notes")
        for path, kind in (("people", "userpass"), ("approle", "approle")):
            api.write(f"sys/auth/{path}", type=kind)
            api.write(f"sys/auth/{path}/tune", user_lockout_config={"lockout_disable": True})
        for kind in ("pki", "transit"):
            api.write(f"sys/mounts/{kind}", type=kind)
        api.write("transit/keys/payroll")
        for name in ("open", "closed"):
            api.write("pki/root/generate/internal", common_name=name, issuer_name=name, key_type="ec", ttl="10h")

    def put(self, name, api=None):
        (api or self.api).write(f"kv/data/{name}", data={"value": f"secret-{self.random.random()}"})

    def add_login(self, name, *, is_machine, entity):
        api, login = self.api, Login(name, is_machine, entity)
        self.logins.append(login)
        if is_machine:
            api.write(self.path(login), token_ttl="1h")
            login.role_id = api.read(f"{self.path(login)}/role-id")["role_id"]
        self.new_password(login)
        if entity:
            login.entity_id = api.write("identity/entity", name=entity)["id"]
            mount = "auth/approle" if is_machine else self.users_mount
            accessor = api.read(f"sys/{mount}")["accessor"]
            alias = login.role_id or name
            api.write("identity/entity-alias", name=alias, canonical_id=login.entity_id, mount_accessor=accessor)
        return login

    def new_password(self, login):
        login.passwords.append(f"password-{self.random.random()}")
        if login.is_machine:
            self.api.write(f"{self.path(login)}/custom-secret-id", secret_id=login.passwords[-1])
        else:
            self.api.write(self.path(login), password_hash=password_hash(login.passwords[-1]))

    def _add_identity(self):
        api = self.api
        for name in ("staff", self._names.pop(), self._names.pop()):
            self.groups[name] = api.write("identity/group", name=name)["id"]
        # The help desk's trick: the ID of an entity whose name looks like the end of a reference.
        injected = api.write("identity/entity", name=INJECTED_NAME)["id"]
        api.write("identity/entity", name="plain")
        api.write("identity/entity", name="desk", metadata={"note": injected, "price": f"${injected}"})

    def _add_policies(self):
        api = self.api
        aliases = "identity/entity-alias/id"
        policies = {
            "shared": rules(read=["kv/data/shared/*"]),
            "team": rules(read=["kv/data/team/*"]),
            "no-keys": rules(deny=["kv/data/team/keys/*"]),
            "colour": rules(read=["kv/data/{{identity.entity.metadata.colour}}/*"]),
            "desk": rules(
                read=[f"{aliases}/*", "pki/issuer/*"],
                deny=[f"{aliases}/{api.find(aliases, 'user1')}", f"pki/issuer/{issuer_id(api, 'closed')}"],
            ),
        }
        for name, policy in policies.items():
            api.write(f"sys/policies/acl/{name}", policy=policy)
        self.policies = list(policies)
        api.write(self.path(self.logins[-1]), token_policies=["desk", "shared"])
        self.regroup()

    def some_policies(self):
        return self.random.sample(self.policies, self.random.randrange(3))

    def some_grants(self):
        paths = self.random.sample(["kv/shared/", "kv/team/", "kv/vault", "kv/blue/"], self.random.randrange(3))
        return {path: self.random.choice(["reader", "editor", "writer"]) for path in paths}

    def set_entity(self, login, **fields):
        self.api.write(f"identity/entity/id/{login.entity_id}", **fields)

    def assign(self, login):
        """Give a login other policies, metadata and grants."""
        self.api.write(self.path(login), token_policies=self.some_policies())
        metadata = self.random.choice([{}, {"colour": "red"}, {"colour": "blue"}])
        self.set_entity(login, policies=self.some_policies(), metadata=metadata)
        if self.is_caveau:
            self.api.write(f"sys/grants/entity/id/{login.entity_id}", grants=self.some_grants())

    def regroup(self):
        """Give the groups other members, policies and grants. Each can contain the next one."""
        ids, members = list(self.groups.values()), [login.entity_id for login in self.logins if login.entity_id]
        for index, id in enumerate(ids):
            self.api.write(
                f"identity/group/id/{id}", policies=self.some_policies(),
                member_entity_ids=self.random.sample(members, self.random.randrange(4)),
                member_group_ids=ids[index + 1 : index + 1 + self.random.randrange(2)],
            )  # fmt: skip
            if self.is_caveau:
                self.api.write(f"sys/grants/group/id/{id}", grants=self.some_grants())

    def _add_second_factors(self, *, everybody):
        """Require TOTP by entity and by group. With ``everybody``, the parent namespace requires it of all users."""
        api, first, second = self.api, self.logins[1], self.logins[2]
        for login in self.logins[:6] if everybody else (first, second):
            self.new_totp_key(login)
        if not everybody:
            group = api.write("identity/group", name="careful", member_entity_ids=[second.entity_id])["id"]
            api.write(f"{ENFORCEMENTS}/one", mfa_method_ids=[self.method], identity_entity_ids=[first.entity_id])
            api.write(f"{ENFORCEMENTS}/some", mfa_method_ids=[self.method], identity_group_ids=[group])

    def new_totp_key(self, login):
        ids = {"method_id": self.method, "entity_id": login.entity_id}
        if login.totp_keys:
            self.api.write("identity/mfa/method/totp/admin-destroy", **ids)
        chosen = {"key": b32encode(self.random.randbytes(20)).decode()} if self.is_caveau else {}
        url = self.api.write("identity/mfa/method/totp/admin-generate", **ids, **chosen).get("url")
        login.totp_keys.append(chosen.get("key") or parse_qs(urlsplit(url).query)["secret"][0])

    def update(self):
        """Make changes that a second run can bring to the destination without deleting anything."""
        with_entity = [login for login in self.logins if login.entity_id]
        for login in self.random.sample(with_entity, 5):
            self.assign(login)
        for login in self.random.sample(self.logins, 3):
            self.new_password(login)
        self.set_entity(self.logins[0], disabled=False)
        self.set_entity(self.random.choice(with_entity[3:]), disabled=True)
        self.assign(self.add_login("late", is_machine=True, entity=self._names.pop()))
        self.regroup()
        for name in self.random.sample([name for name in self.secrets if name != "red/notes"], 2):
            self.put(name)

    def remove(self):
        """Make changes that need a deletion on the destination, or that conflict with what it has."""
        api = self.api
        gone, renamed, unlinked = self.random.sample(self.logins[3:6], 3)
        api.require("DELETE", self.path(gone))
        gone.exists = False
        renamed.entity = self._names.pop()
        self.set_entity(renamed, name=renamed.entity)
        alias = api.find("identity/entity-alias/id", unlinked.name)
        api.require("DELETE", f"identity/entity-alias/id/{alias}")
        for login in self.logins if self.is_caveau else ():
            if login.entity_id:
                api.require("DELETE", f"sys/grants/entity/id/{login.entity_id}")
        self.new_totp_key(self.logins[1])
        api.write("kv/undelete/red/notes", versions=[1])
        api.require("DELETE", "kv/data/shared/wifi")
        api.require("DELETE", "kv/metadata/blue/notes")
        self.put("team/db")


def issuer_id(api, name):
    return api.read(f"pki/issuer/{name}").get("issuer_id", "none")


def until_ready(api):
    """Wait for Vault, which sets up a KV v2 mount in the background."""
    until(lambda: api.call("GET", "kv/config") is not None)
