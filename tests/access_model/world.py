"""The server that every run starts with, its actors, and what the model remembers about it."""

from collections import deque
from dataclasses import dataclass, field

import bcrypt
from caveau.tests.access_model import manual, policies
from caveau.tests.access_model.client import DAY, Client
from caveau.tests.access_model.credentials import Ledger, Origin, Token
from caveau.tests.access_model.directory import APPROVERS, Directory
from caveau.tests.access_model.people import People
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN

NAMESPACE = "team/"
USERS = ("editor", "reader", "guest", "desk")
SHORT_TTL_SECONDS = 600
REFRESH_TTL_SECONDS = 20 * DAY
REDIRECT_URI = "https://wiki.example/callback"
PASSWORDS = {
    password: bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)).decode()  # the lowest cost keeps logins fast
    for password in ("first password", "second password")
}
_SECRETS = {"secret/": ("home/wifi", "home/diary", "home/tax/2024", "work/db"), "old/": ("home/wifi", "home/tax/2024")}


@dataclass(eq=False)
class KvMount:
    name: str  # its first path
    path: str
    versioned: bool
    enabled: bool = True
    deletion: str = ""  # its ID, while the mount is disabled

    def api_path(self, path, endpoint="data"):
        return f"{self.path}{endpoint}/{path}" if self.versioned else self.path + path

    def body(self):
        return {"data": {"value": "x"}} if self.versioned else {"value": "x"}


@dataclass(eq=False)
class AuthMount:
    name: str
    path: str
    accessor: str
    enabled: bool = True
    deletion: str = ""  # its ID, while the mount is disabled
    requires_2fa: bool = False
    external_groups: set[str] = field(default_factory=set)


@dataclass(eq=False)
class Account:
    """A userpass user, or a role. It is remembered after its deletion, because it can be recreated."""

    actor: str  # the name of the actor who logs in with it
    mount: AuthMount
    username: str  # the name of its alias
    settings: dict
    password: str | None = "first password"  # None if the account was deleted, or nobody knows the password
    difficulty: int = 0  # of its last login, see ``rules/factors.py``
    deletions: int = 0
    exists: bool = True
    former_usernames: set[str] = field(default_factory=set)  # of a role whose ID has changed
    is_idle: bool = False  # whether the checks leave it unused, so that no login gives it a new alias
    is_offboarded: bool = False  # until a check has confirmed that it no longer exists

    @property
    def usernames(self):
        return {self.username, *self.former_usernames}

    @property
    def path(self):
        return f"{self.mount.path}users/{self.username}"

    @property
    def login_path(self):
        return f"{self.mount.path}login/{self.username}"


class World:
    """The users live in the root namespace or in ``NAMESPACE``. In the root namespace, ``owner`` is an outsider."""

    def __init__(self, namespace, duties, audited):
        self.client = client = Client()
        self.ledger, self.rules, self.actors = Ledger(), dict(policies.FIXED), {}
        self.subjects = deque(maxlen=3)  # the latest choices of who acts and who is affected
        self.favourites = set()  # see ``Theme``
        self.people, self.has_unexpected_aliases = People(), False
        self.enforcements, self.enforced_groups = {}, False  # by name: the target, unless it is optional or deleted
        self.deletion_times, self.first_grant_times = {}, {}  # by mount and path; by holder
        self.disabled_grants = {}  # like ``Directory.grants``, for disabled mounts
        self.deleted_secrets, self._features, self._mounts = [], {}, {}
        self.webhooks = {}  # the latest of each name
        client.root("update", f"sys/namespaces/{NAMESPACE.rstrip('/')}")
        for name, home in (("admin", ""), ("owner", NAMESPACE)):
            client.namespace = home
            client.root("update", "sys/policies/acl/admin", policy=policies.text_of(self.rules["admin"]))
            client.root("update", "sys/auth/token/tune", max_lease_ttl=1000 * DAY)
            auth = client.root("update", "auth/token/create", policies=["admin"], ttl=1000 * DAY).auth
            held = frozenset({"admin"} if name == "admin" or namespace else ())
            self.actors[name] = Token(manual.TOKEN, "token", name, Origin(), secret=auth["client_token"], policies=held)
        client.namespace = namespace
        self.token_mount = self._register("token")
        for name, rules in self.rules.items():
            client.root("update", f"sys/policies/acl/{name}", policy=policies.text_of(rules))
        self._add_secrets()
        self._add_users(duties)
        self._add_login_features()
        self.audit_log = client.folder / "audit.log" if audited else None
        if audited:
            with client.inside(""):
                client.root("update", "sys/audit/file", type="file", options={"file_path": str(self.audit_log)})
        self.look()

    def _add_secrets(self):
        self.client.root("update", f"sys/mounts/{policies.WATCHED_MOUNT[:-1]}", type="kv-v2")
        self.kv_mounts = [KvMount(path, path, versioned=path == "secret/") for path in _SECRETS]
        for mount in self.kv_mounts:
            self.client.root("update", f"sys/mounts/{mount.path[:-1]}", type="kv-v2" if mount.versioned else "kv")
            for path in _SECRETS[mount.path]:
                self.client.root("update", mount.api_path(path), **mount.body())

    def _add_users(self, duties):
        root = self.client.root
        main, other = self.auth_mounts = [self._enable_userpass(name) for name in ("userpass", "other")]
        family = root("update", "identity/group", name="family").data["id"]
        root("update", "identity/group", name="everyone", member_group_ids=[family])
        keepers = root("update", "identity/group", name="keepers").data["id"]
        groups = {"editor": [keepers], "reader": [family], "guest": [family]}
        grants = {"editor": {"secret/": "editor", "old/": "editor"}, "reader": {"secret/home/": "reader"}}
        self.accounts, entities = {}, {}
        for name in USERS:
            user = {
                "policies": ["member", "watch-identity", *(duties if name == "desk" else ())],
                "grants": grants.get(name, {}),
            }
            user |= {"mount": "userpass/", "group_ids": groups.get(name, [])}
            user["policies"] += ["all-sessions"] * (name != "guest")
            entities[name] = root("update", "identity/user", name=name, password="temporary", **user).data["entity_id"]
            self.accounts[name] = Account(name, main, name, {"token_policies": ["watch-account"]})
        limits = {"token_ttl": SHORT_TTL_SECONDS, "token_policies": ["temporary", "watch-account"]}
        self.accounts["short"] = Account("short", other, "guest", limits)
        self.accounts["stateless"] = Account("stateless", other, "reader", {"token_type": "batch"})
        self.accounts["spare"] = Account("spare", other, "desk", {})  # It gets an entity of its own.
        for name in ("guest", "reader"):
            root(
                "update", "identity/entity-alias", name=name, mount_accessor=other.accessor, canonical_id=entities[name]
            )
        root("update", "identity/group", name=APPROVERS, member_entity_ids=list(entities.values()))
        for account in self.accounts.values():
            root("update", account.path, password_hash=PASSWORDS[account.password], **account.settings)

    def _enable_userpass(self, name):
        mount = self.enable_auth(name, "userpass")
        # The adversary's logins with an old password would lock the user out.
        self.client.root("update", f"sys/auth/{name}/tune", user_lockout_config={"lockout_disable": True})
        return mount

    def enable_auth(self, name, kind):
        self.client.root("update", f"sys/auth/{name}", type=kind)
        return self._register(name)

    def _register(self, name):
        accessor = self.client.root("read", "sys/auth").data[f"{name}/"]["accessor"]
        self._mounts[accessor] = AuthMount(name, f"auth/{name}/", accessor)
        return self._mounts[accessor]

    def use(self, feature):
        """Return the instance of a class that sets up a feature, so that only the runs that use one pay for it."""
        if feature not in self._features:
            self._features[feature] = feature(self)
        return self._features[feature]

    def _add_login_features(self):
        root = self.client.root
        self.approle = self.enable_auth("approle", "approle")
        self.roles = {
            name: Account(name, self.approle, "", {"token_policies": ["member"]}, None, exists=False)
            for name in ("robot", "backup")
        }
        root("update", "sys/mounts/ssh", type="ssh")
        root("update", "ssh/roles/nas", key_type="otp", default_user="ann", cidr_list="10.0.0.0/8")
        root("update", "sys/mounts/pki", type="pki", config={"max_lease_ttl": 3650 * DAY})
        root("update", "pki/root/generate/internal", common_name="CA", key_type="ec", ttl=3650 * DAY)
        root("update", "auth/token/roles/orphan", orphan=True)
        root("update", "auth/token/roles/job", allowed_entity_aliases=["job"])
        root("update", "auth/token/roles/own", allowed_entity_aliases=["*"])
        shared = {"allowed_entity_aliases": ["team"], "allowed_policies": ["member", "watch-identity"]}
        root("update", "auth/token/roles/team", **shared)
        root("update", "identity/passkey/config", origins=[ORIGIN])
        self.phone_method = root("update", "identity/mfa/method/totp", method_name="phone", issuer="x").data[
            "method_id"
        ]
        root("update", "identity/oidc/key/quick", algorithm="ES256", allowed_client_ids=["*"])
        root("update", "identity/oidc/provider/default", issuer=ORIGIN)
        client = {
            "redirect_uris": [REDIRECT_URI],
            "assignments": ["allow_all"],
            "key": "quick",
            "standard_scopes": True,
        }
        root("update", "identity/oidc/client/wiki", refresh_token_ttl=REFRESH_TTL_SECONDS, **client)
        stored = root("read", "identity/oidc/client/wiki").data
        self.application = {name: stored[name] for name in ("client_id", "client_secret")}

    def look(self):
        """Refresh ``directory``, and look up each actor's token."""
        self.directory = Directory(self.client, self.kv_mounts)
        for id_, entity in self.directory.entities.items():
            if id_ not in self.people.known:
                self.people.meet(entity, self._mounts)
        for token in self.actors.values():
            if token.entity:
                self.look_up(token)

    def meet_newcomers(self):
        """Record the entities that the latest requests have created. A login that waits for MFA does not name its."""
        for id_ in self.client.listing("identity/entity/id").keys() - self.people.known:
            self.people.meet(self.client.root("read", f"identity/entity/id/{id_}").data, self._mounts)

    def forget_removed_aliases(self, entity):
        """Record which of an entity's aliases an operation has removed, where the manual leaves that to the server.

        Return those. They are read by their IDs.
        """
        client = self.client
        aliases = self.people.aliases_of(entity)
        removed = [
            each
            for each in aliases
            if not client.send(client.root_token, "read", f"identity/entity-alias/id/{each.id}")
        ]
        for alias in removed:
            alias.exists = False
        return removed

    def look_up(self, token):
        reply = self.client.send(token.secret, "read", "auth/token/lookup-self")
        token.works = bool(reply)
        token.policies = frozenset((*reply.data.get("policies", ()), *(reply.data.get("identity_policies") or ())))
        return reply

    def rules_of(self, policy_names):
        return [rule for name in policy_names for rule in self.rules.get(name, ())]

    def rules_for(self, entity, policy_names):
        """Return the rules of these policies, and as suspended rules, those of groups lost with an auth method."""
        groups = self.people.suspended_groups[entity] & {*self.directory.groups.values()}
        records = [self.client.root("read", f"identity/group/id/{id_}").data for id_ in sorted(groups)]
        lost = self.rules_of(name for record in records for name in record["policies"] or ())
        rules = [*self.rules_of(policy_names), *(rule._replace(is_suspended=True) for rule in lost)]
        # A template with a group's name applies only to members, wherever its policy is attached.
        current = {"", *self.directory.holders_of(entity)}
        return [
            rule if rule.group in current else rule._replace(is_suspended=True)
            for rule in rules
            if rule.group in current or rule.group in groups
        ]

    def lacks_factor(self, origin):
        """Return whether a login has proved no second factor, although every login of its account needs one now."""
        if origin.has_mfa is not False or origin.account is None or origin.entity != origin.user:
            return False
        selected = {origin.mount, *self.directory.holders_of(origin.user), *self.people.suspended_groups[origin.user]}
        targets = {self.people.successor_of(target) for target in self.enforcements.values()}
        return origin.mount.requires_2fa or not selected.isdisjoint(targets)

    def users(self):
        """Return the ID of the entity that each account logs in as, by the account's actor."""
        entities = {name: self.people.entity_of(account) for name, account in self.accounts.items()}
        return {name: entity for name, entity in entities.items() if entity}

    def totp_methods(self):
        """Return the IDs of the TOTP methods by name."""
        methods = self.client.listing("identity/mfa/method/totp")
        return dict(sorted((info["name"], id_) for id_, info in methods.items()))

    def method_name(self, id_):
        return "phone" if id_ == self.phone_method else "authenticator"

    def accounts_of(self, entity):
        return [account for account in self.accounts.values() if self.people.entity_of(account) == entity]


def may_grant(token):
    """Return whether a token may write any policy and attach it, which is the permission to change grants."""
    held = token.policies
    return "admin" in held or ({"desk-policies", "desk-entities"} <= held and "desk-some-policies" not in held)


def may_read_grants(token):
    return bool({"admin", "desk-policies", "desk-some-policies"} & token.policies)


def may_administer_mfa(token):
    return bool({"admin", "desk-mfa"} & token.policies)
