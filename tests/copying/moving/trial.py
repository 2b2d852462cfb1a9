"""Moves a generated server by export and by copy, changes it, moves it again, and compares what everybody can read."""

import json
from contextlib import ExitStack, closing

import yaml
from caveau.tests.support.peers import caveau_server
from caveau.tests.support.waiting import until

from .access import LOGIN, differences, observe
from .world import ENFORCEMENTS, Api, World, password_hash

OWNED = [
    "auth/approle", "identity/entity/name", "identity/entity-alias", "identity/group/name", "kv", "sys/grants",
]  # fmt: skip


class Trial:
    """``run`` runs a command of the release under test with some variables, and returns its exit code and output.

    ``findings`` has a list of details for each kind of violation.
    """

    def __init__(self, seed, source, run, program, folder, *, is_caveau):
        self._seed, self._source, self._run, self._program, self._folder = seed, source, run, program, folder
        self._is_caveau = is_caveau
        self._stack = ExitStack()
        self.findings: dict[str, list[str]] = {}
        self.reads = 0

    def run(self):
        with self._stack:
            self._build()
            exported, copied, partial = (self._start() for _ in range(3))
            for round, change in enumerate((None, World.update, World.remove)):
                for world in self._worlds if change else ():
                    change(world)
                expected = [observe(world, world.api, round) for world in self._worlds]
                self.reads += sum(len(access) for each in expected for access in each.values())
                for world, access in zip(self._worlds, expected, strict=True):
                    self._export(world, exported, round, access)
                self._copy(copied, round, expected)
                if round == 0:
                    self._copy_parts(partial, expected)
            self._reset_and_remount(self._worlds[0], self._api(exported, ""))
            if self._is_caveau:
                self._prune_grants(self._worlds[0].api)
        return self.findings

    def _report(self, kind, detail):
        self.findings.setdefault(kind, []).append(detail)

    def _start(self):
        return self._stack.enter_context(caveau_server(program=self._program))

    def _api(self, server, namespace):
        return self._stack.enter_context(closing(Api(server, namespace)))

    def _command(self, server, namespace, *arguments):
        variables = {"ADDR": server.address, "TOKEN": "root", "FROM_TOKEN": "root", "NAMESPACE": namespace}
        return self._run({f"VAULT_{name}": value for name, value in variables.items()}, *map(str, arguments))

    def _build(self):
        root = World(self._api(self._source, ""), self._seed, is_caveau=self._is_caveau)
        self._worlds = [root]
        if self._is_caveau:
            root.api.write("sys/namespaces/team")
            child = World(self._api(self._source, "team/"), self._seed, is_caveau=True, parent_method=root.method)
            self._worlds.append(child)
            for login in (root.logins[0], *root.logins[3:6]):
                root.new_totp_key(login)
            root.api.write(f"{ENFORCEMENTS}/all", mfa_method_ids=[root.method], auth_method_types=["userpass"])
            for world in self._worlds:  # Users without an entity cannot have a key, so a machine stands in for them.
                world.api.write(world.path(world.logins[6]), token_policies=["desk"])

    # -- export and apply ------------------------------------------------------------------------------

    def _export(self, world, server, round, expected):
        namespace, api = world.api.namespace, self._api(server, world.api.namespace)
        folder = self._folder / f"export-{round}-{namespace.strip('/')}"
        code, output = self._command(self._source, namespace, "export", "-secrets", folder)
        if code:
            self._report("export fails", output)
            return
        code, plan = self._command(self._source, namespace, "plan", "-detailed-exitcode", folder)
        if code:
            self._report("export changes its own server", plan)
        text = "".join(file.read_text() for file in folder.rglob("*.yaml"))
        if any(login.role_id and login.role_id in text for login in world.logins):
            self._report("export has a role ID", namespace)
        self._add_passwords(world, folder)
        (folder / "owned.yaml").write_text(json.dumps({"owns": [*OWNED, world.users_mount]}))
        if round == 2:
            self._apply_with_a_mistake(world, api, folder)
        code, applied = self._command(server, namespace, "apply", "-yes", folder)
        if code:
            self._report("export cannot be applied", applied)
        if any("secret-" in str(api.read(f"identity/entity/id/{id}")) for id in api.listing("identity/entity/id")):
            self._report("export reveals a secret", namespace)
        self._register_secret_ids(world, api)
        self._enroll(world, api)
        actual = observe(world, api, round, own_role_ids=True)
        for name, target, *results in differences(expected, actual):
            is_never_exported = target.startswith("issuer ")
            if not is_never_exported:
                kind = "machine" if _login(world, name).is_machine else "user"
                self._report(f"export changes the access of a {kind}", f"{round} {namespace}{name} {target} {results}")
        self._confirm_policy_tests(world, folder, actual)

    def _add_passwords(self, world, folder):
        file = folder / f"{world.users_mount}.yaml"
        objects = yaml.safe_load(file.read_text())
        for login in world.logins:
            if login.exists and not login.is_machine:
                objects[world.path(login)]["password_hash"] = password_hash(login.passwords[-1])
        file.write_text(json.dumps(objects))

    def _register_secret_ids(self, world, api):
        for login in world.logins:
            for secret_id in login.passwords if login.is_machine else ():
                api.call("POST", f"{world.path(login)}/custom-secret-id", {"secret_id": secret_id})

    def _enroll(self, world, api):
        """Give users their current TOTP keys, which no export has."""
        method = next(iter(api.listing("identity/mfa/method")), "")
        for login in world.logins:
            ids = {"method_id": method, "entity_id": api.find("identity/entity/id", login.entity)}
            if len(login.totp_keys) > 1:
                api.call("POST", "identity/mfa/method/totp/admin-destroy", ids)
            if login.totp_keys:
                api.call("POST", "identity/mfa/method/totp/admin-generate", ids | {"key": login.totp_keys[-1]})

    def _apply_with_a_mistake(self, world, api, folder):
        """A removed user who survives a rejected change must be named."""
        mistake = folder / "mistake.yaml"
        mistake.write_text(f"{world.users_mount}/users/no-password: {{token_ttl: 1h}}")
        _, output = self._command(api.server, api.namespace, "apply", "-yes", folder)
        mistake.unlink()
        for path in (world.path(login) for login in world.logins if not login.exists):
            if api.read(path) and path not in output:
                self._report("apply keeps a removed user in silence", path)

    def _confirm_policy_tests(self, world, folder, access):
        """Tests that state what real logins could read must pass, and each opposite test must fail."""
        true, false, count = {}, {}, 0
        for login in world.logins:
            results = access[login.name, 0, 0 if login.totp_keys else None]
            lacks_factor = not results and not login.is_machine and not _is_disabled(world, login)
            if login.exists and not lacks_factor:
                can = [f"kv/{name}" for name in world.secrets if name in results and "$" not in name]
                cannot = [f"kv/{name}" for name in world.secrets if name not in results and "$" not in name]
                true[world.path(login)] = {"can": {"read": can}, "cannot": {"read": cannot}}
                false[world.path(login)] = {"can": {"read": cannot}, "cannot": {"read": can}}
                count += len(can) + len(cannot)
        for tests, expected_failures in ((true, 0), (false, count)):
            (folder / "tests.json").write_text(json.dumps({"tests": tests}))
            _, output = self._command(self._source, "", "policy", "test", folder)
            if output.count("tests.json:1: ") != expected_failures or (
                not expected_failures and "Success" not in output
            ):
                self._report("a policy test contradicts a login", output)
        (folder / "tests.json").unlink()

    def _reset_and_remount(self, world, api):
        """A password from the files that was reset on the server must stay invalid after its mount has moved."""
        folder = self._folder / "remount"
        folder.mkdir()
        for mount in ("before", "after"):
            user = {"password_hash": password_hash("leaked")}
            objects = {f"sys/auth/{mount}": {"type": "userpass"}, f"auth/{mount}/users/ann": user}
            (folder / "people.json").write_text(json.dumps(objects))
            self._command(api.server, "", "apply", folder)
            if mount == "before":
                api.write("auth/before/users/ann", password_hash=password_hash(world.logins[0].passwords[0]))
                api.require("POST", "sys/remount", {"from": "auth/before", "to": "auth/after"})
                until(lambda: api.read("auth/after/users/ann"))
        if api.call("POST", "auth/after/login/ann", {"password": "leaked"}, token=""):
            self._report("apply undoes a reset", "auth/after/users/ann")

    def _prune_grants(self, api):
        """Files that own all grants and declare none must remove them, whatever the names of their holders."""
        for id in api.listing("identity/entity/id"):
            api.write(f"sys/grants/entity/id/{id}", grants={"kv/vault": "reader"})
        (file := self._folder / "owned.yaml").write_text("owns: [sys/grants]")
        code, _ = self._command(api.server, "", "apply", "-yes", file)
        if code or api.listing("sys/grants/entity/name"):
            self._report("a name escapes pruning", str(list(api.listing("sys/grants/entity/name"))))

    # -- operator copy ---------------------------------------------------------------------------------

    def _copy(self, server, round, expected):
        apis = [self._api(server, world.api.namespace) for world in self._worlds]
        for world, api in zip(self._worlds, apis, strict=True) if round == 2 else ():
            world.put("team/db", api)  # a test of the new server, under the number that the source has also used
        code, output = self._command(server, "", "operator", "copy", f"-from={self._source.address}")
        if round < 2 and (code or "Only on the new server" in output):
            self._report("an exact copy lists a difference", output)
        for world, api, access in zip(self._worlds, apis, expected, strict=True):
            self._register_secret_ids(world, api)
            for name, target, *results in differences(access, observe(world, api, round)):
                is_data = False not in results
                names = [f"kv/metadata/{target}", f"kv/metadata/{target.partition('/')[0]}/"] if is_data else []
                names = names or _own_paths(world, name)
                if round < 2 or not _is_listed(world, names, output):
                    kind = "data" if is_data else "deny rules" if " " in target and "/" not in target else "access"
                    self._report(f"a copy differs in {kind}", f"{round} {api.namespace}{name} {target} {results}")

    def _copy_parts(self, server, expected):
        """After a copy of some mounts or of a namespace, nobody may get in whom the source stops."""
        copy = ("operator", "copy", f"-from={self._source.address}")
        for world, access in reversed(list(zip(self._worlds, expected, strict=True))):
            api = self._api(server, world.api.namespace)
            mounts = () if api.namespace else ("auth/approle", world.users_mount, "kv", "transit")
            if api.namespace:
                self._api(server, "").write(f"sys/namespaces/{api.namespace.strip('/')}")
            _, output = self._command(server, api.namespace, *copy, *mounts)
            self._register_secret_ids(world, api)
            for name, target, before, after in differences(access, observe(world, api, 0)):
                if target == LOGIN and after:
                    self._report("a partial copy drops a restriction", f"{api.namespace}{name}")
                elif target == LOGIN and before and not _is_listed(world, _own_paths(world, name), output):
                    self._report("a partial copy skips a login in silence", f"{api.namespace}{name}")
            if api.read("transit/export/encryption-key/payroll") and "transit/keys/payroll" not in output:
                self._report("a copy makes a key exportable in silence", api.namespace)


def _login(world, name):
    return next(login for login in world.logins if login.name == name)


def _is_disabled(world, login):
    """A user whose alias was deleted no longer belongs to their entity."""
    entity = world.api.read(f"identity/entity/id/{login.entity_id}") if login.entity_id else None
    return bool(entity and entity["disabled"] and entity["aliases"])


def _own_paths(world, name):
    """Return the paths under which a difference in the access of a login can be listed."""
    login = _login(world, name)
    mount = "auth/approle" if login.is_machine else world.users_mount
    return [world.path(login), mount, f"identity/entity/name/{login.entity}"]


def _is_listed(world, paths, output):
    lines = [f"{line}:" for line in output.splitlines()]
    spellings = [spelling for path in paths for spelling in (path, ascii(path)[1:-1])]
    return any(line.startswith(f"  {world.api.namespace}{path}:") for line in lines for path in spellings)
