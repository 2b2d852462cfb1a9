"""A random sequence of operations on dynamic credentials. It uses only the HTTP API, so it runs on any release."""

import random
from collections import Counter
from dataclasses import dataclass, replace

import requests
from caveau.tests.support.api import Api
from caveau.tests.support.waiting import until

from .services import BROKEN_ROLE, Service

_NAMESPACES = ("", "team/")
_ENDINGS = ("revoke", "expire", "revoke_token", "offboard", "disable", "delete_namespace", "restore")
_MOVE_PROBABILITY = 0.4


@dataclass
class Credential:
    service: str
    role: str
    namespace: str
    user: dict
    lease_id: str
    username: str
    password: str
    is_moved: bool = False
    ending: str = ""  # the last operation that was meant to end it


class World:
    """Without ``has_faults``, no service goes down, no role is unusual, no account is moved, and no restore discards
    a lease.
    """

    def __init__(self, server, services: dict[str, Service], seed: int, *, has_faults: bool) -> None:
        self.services, self.random, self.has_faults = services, random.Random(seed), has_faults
        keys = Api(server).write("sys/init", {"secret_shares": 1, "secret_threshold": 1}).body
        self.api = Api(replace(server, token=keys["root_token"]))
        self.api.write("sys/unseal", {"key": keys["keys"][0]})
        self.api.policy("app", {"+/creds/*": ["read"], "+/+/creds/*": ["read"]})
        self.credentials: list[Credential] = []
        self.violations: dict[str, str] = {}  # an example of each kind
        self.history: list[str] = []
        self.endings = Counter()

    def run(self, rounds: int) -> None:
        """Each round ends credentials in every way, in a random order. In every other round, services are down."""
        for number in range(rounds):
            for ending in self.random.sample(_ENDINGS, len(_ENDINGS)):
                count = self.random.randint(1, len(self.services)) if self.has_faults and number % 2 == 0 else 0
                self._step(ending, down=self.random.sample(list(self.services), count))
        self._finish()

    def _step(self, ending: str, down: list[str]) -> None:
        namespace = "team/" if ending == "delete_namespace" else self.random.choice(_NAMESPACES)
        self._configure(namespace)
        user = self.api.log_in(f"user{len(self.history)}", token_policies="app")
        snapshot = self._snapshot() if ending == "restore" and self.has_faults else None
        ttl = "1s" if ending == "expire" else "1h"
        issued = [self._issue(name, namespace, user, ttl) for name in self.services]
        if ending == "restore" and not self.has_faults:  # The restore brings back leases whose users are gone.
            snapshot = self._snapshot()
            self._revoke(issued)
        for credential in issued if self.has_faults and ending != "expire" else ():
            if (move := self.services[credential.service].move) and self.random.random() < _MOVE_PROBABILITY:
                move(credential.username)
                credential.is_moved = True
        self.history.append(f"{ending} in {namespace or 'root'} with {down} down")
        for name in down:
            self.services[name].gate.set_up(False)
        try:
            affected = self._end(ending, issued, snapshot)
            for credential in affected:
                credential.ending = ending
                self.endings[ending, credential.service in down] += 1
                until(lambda credential=credential: self._has_settled(credential), problem=lambda: self.history)
        finally:
            for name in down:
                self.services[name].gate.set_up(True)
        self._check(affected)

    def _end(self, ending: str, issued: list[Credential], snapshot: bytes | None) -> list[Credential]:
        """Carry out an ending, and return the credentials that it is meant to end."""
        api, namespace, user = self.api, issued[0].namespace, issued[0].user
        match ending:
            case "revoke":
                self._revoke(issued)
            case "revoke_token":
                api.write("auth/token/revoke", {"token": user["client_token"]})
            case "offboard":
                api.write(f"identity/entity/id/{user['entity_id']}/offboard")
            case "disable":  # This fails, and changes nothing, if a lease cannot be revoked.
                return [each for each in issued if api.call("DELETE", f"{namespace}sys/mounts/{each.service}").ok]
            case "delete_namespace":
                api.require("DELETE", "sys/namespaces/team")
                until(lambda: api.call("GET", "sys/namespaces/team").status == 404)
                return [each for each in self.credentials if each.namespace == namespace]
            case "restore":
                self._send("POST", snapshot)
                until(lambda: api.accepts(api.server.token))
                return issued if self.has_faults else []
        return issued

    def _revoke(self, credentials: list[Credential]) -> None:
        for credential in credentials:
            namespace = self.random.choice(["", credential.namespace])  # The ID alone must suffice.
            reply = self.api.call("POST", f"{namespace}sys/leases/revoke", {"lease_id": credential.lease_id})
            if reply.ok and self._works(credential) and credential.username not in self._reported():
                where = "by its ID alone" if namespace != credential.namespace else f"with the role {credential.role}"
                self._violation(f"a revocation {where} succeeds, and the credential works", credential)
                self.api.call("POST", f"{credential.namespace}sys/leases/revoke", {"lease_id": credential.lease_id})

    def _finish(self) -> None:
        """With all services up, every remaining lease can be revoked, even if its user is already gone."""
        for credential in self.credentials:
            if self._lease(credential) and credential.role != BROKEN_ROLE:
                self.api.write(f"{credential.namespace}sys/leases/revoke", {"lease_id": credential.lease_id})
        self._check(self.credentials)

    def _check(self, credentials: list[Credential]) -> None:
        # A lease is deleted after its account, or together with the report, so this order has no race.
        without_lease = [credential for credential in credentials if not self._lease(credential)]
        named = self._reported()
        for credential in without_lease:
            if credential.username not in named and self._works(credential):
                cause = (
                    credential.ending if credential.role == "app" else f"a revocation with the role {credential.role}"
                )
                self._violation(f"after {cause}, a credential works without a lease or a problem", credential)
        if named and not self.has_faults:
            self.violations["a healthy run raises a problem"] = named

    def _reported(self) -> str:
        """Return the text of all problems."""
        problems = self.api.read("sys/problems")["problems"]
        text = " ".join(problem["cause"] for problem in problems)
        if any(problem["kind"] == "abandoned_credentials" for problem in problems):  # It names only the first ones.
            text += str(self.api.read("sys/problems/abandoned-credentials"))
        return text

    def _violation(self, kind: str, credential: Credential) -> None:
        kind += " (its entry was moved)" * credential.is_moved
        self.violations.setdefault(kind, f"{credential.lease_id} after {self.history}")

    def _has_settled(self, credential: Credential) -> bool:
        """Return whether the lease is gone, or the server has tried to revoke it."""
        lease = self._lease(credential)
        if lease is None or credential.ending == "revoke":
            return True
        problems = self.api.read("sys/problems")["problems"]
        failed = [problem["subject"] for problem in problems if problem["kind"] == "revocation"]
        # The list has at most 20 problems of a kind.
        return credential.namespace + credential.lease_id in failed or (len(failed) == 20 and not lease["ttl"])

    def _lease(self, credential: Credential) -> dict | None:
        reply = self.api.call("POST", f"{credential.namespace}sys/leases/lookup", {"lease_id": credential.lease_id})
        return reply.data if reply.ok else None

    def _works(self, credential: Credential) -> bool:
        return self.services[credential.service].accepts(credential.username, credential.password)

    def _configure(self, namespace: str) -> None:
        if namespace and not self.api.call("GET", "sys/namespaces/team").ok:
            self.api.write("sys/namespaces/team")
        mounts = self.api.read(f"{namespace}sys/mounts")
        for name, service in self.services.items():
            if f"{name}/" not in mounts:
                self.api.write(f"{namespace}sys/mounts/{name}", {"type": service.engine})
                for path, settings in service.settings.items():
                    self.api.write(f"{namespace}{name}/{path}", settings)

    def _issue(self, name: str, namespace: str, user: dict, ttl: str) -> Credential:
        service = self.services[name]
        role = self.random.choice([role for role in service.roles if self.has_faults or role == "app"])
        self.api.write(f"{namespace}{name}/{service.role_path}/{role}", {**service.roles[role], "default_ttl": ttl})
        reply = self.api.require("GET", f"{namespace}{name}/creds/{role}", token=user["client_token"])
        login = reply.data["username"], reply.data["password"]
        credential = Credential(name, role, namespace, user, reply.body["lease_id"], *login)
        assert ttl == "1s" or self._works(credential)
        self.credentials.append(credential)
        return credential

    def _snapshot(self) -> bytes:
        return self._send("GET")

    def _send(self, method: str, snapshot: bytes | None = None) -> bytes:
        url, headers = (
            f"{self.api.server.address}/v1/sys/storage/raft/snapshot",
            {"X-Vault-Token": self.api.server.token},
        )
        response = requests.request(method, url, data=snapshot, headers=headers, timeout=120)
        assert response.ok, response.text
        return response.content
