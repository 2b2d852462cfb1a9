"""The user who is about to lose access, and who does what they can to prevent that."""

import asyncio
from collections import deque
from contextlib import contextmanager

from caveau.tests.access_model import logins
from caveau.tests.access_model.client import ADDRESS, DAY

RACE, QUOTA, QUOTA_ELSEWHERE = TACTICS = "races", "exhausts the quota", "exhausts the quota of another address"
_QUOTA = "sys/quotas/rate-limit/all"
_QUOTA_REQUESTS = 4
_MAX_HEAD_START_ITERATIONS = 15
_MAX_REQUESTS = 1000  # of each kind, so that a request that the adversary can delay forever ends too
_KEPT_OF_EACH_KIND = 2  # The last credentials are those that were issued while the revocation was committed.


class Adversary:
    """Holds the tokens and passwords of ``entity``. The credentials that it obtains are added to the ledger."""

    def __init__(self, world, entity):
        self._world, self._client, self._entity = world, world.client, entity
        self._tokens = [token for token in world.actors.values() if token.works and entity and token.entity == entity]
        self._accounts = [each for each in world.accounts_of(entity) if entity and each.password and each.mount.enabled]

    def oppose(self, tactic, token, method, path, data):
        """Send a request with ``token`` while the adversary uses one of ``TACTICS``, and return the reply."""
        request = self._client.request(token, method, path, **data)
        if tactic == RACE:
            return self._client.run(self._race(request))
        self._client.run(self._multiply())
        with self._exhausted_quota(), self._address(ADDRESS if tactic == QUOTA else "127.0.0.2"):
            return self._client.run(request)

    async def _race(self, request):
        is_over = False

        async def repeat(send):
            """Return the last successful replies, and whether the request still succeeds after the race."""
            replies = deque(maxlen=_KEPT_OF_EACH_KIND)
            for _ in range(_MAX_REQUESTS):
                is_last = is_over
                self._client.tick()
                if not (reply := await send()):
                    return replies, False
                if is_last:
                    break
                replies.append(reply)
                await asyncio.sleep(0)
            return replies, True

        def start(token, method, path, /, **data):
            return asyncio.ensure_future(repeat(lambda: self._client.request(token, method, path, **data)))

        uses, renewals, children = [], [], []
        for token in self._tokens:
            uses.append(start(token.secret, "read", "auth/token/lookup-self"))
            renewals.append((token, start(token.secret, "update", "auth/token/renew-self")))
            children += [
                (token, start(token.secret, "update", "auth/token/create", type=kind, ttl=DAY))
                for kind in ("service", "batch")
            ]
        attempts = [(each, start("", "update", each.login_path, password=each.password)) for each in self._accounts]
        # The head start varies, so that the request finds the adversary's requests at different points.
        for _ in range(1 + len(self._world.ledger.all) % _MAX_HEAD_START_ITERATIONS):
            await asyncio.sleep(0)
        outcome = await request
        is_over = True
        await asyncio.gather(*uses)
        for token, task in renewals:
            for reply in (await task)[0]:
                token.expires = self._client.now + reply.auth["lease_duration"]
        for token, task in children:
            for reply in (await task)[0]:
                logins.record_token(self._world, "racing child", reply.auth, creator=token)
        for account, task in attempts:
            replies, still_works = await task
            # If the login still works, any of these may have come after the request. Otherwise all came before it.
            for reply in () if still_works else replies:
                self._record_login(account, reply)
        return outcome

    async def _multiply(self):
        """Open more sessions than the quota allows requests."""
        for account in self._accounts[:1]:
            for _ in range(_QUOTA_REQUESTS):
                reply = await self._client.request("", "update", account.login_path, password=account.password)
            if reply:
                self._record_login(account, reply)

    def _record_login(self, account, reply):
        if requirement := reply.auth.get("mfa_requirement"):
            logins.record_pending(self._world, "racing login", account, requirement)
        elif reply.auth["entity_id"] == self._entity:  # Otherwise it came after the removal of the alias.
            logins.record_token(self._world, "racing login", reply.auth, account=account)

    @contextmanager
    def _exhausted_quota(self):
        self._change_quota("update", rate=_QUOTA_REQUESTS, interval="1h")
        token = self._tokens[0].secret if self._tokens else ""
        replies = [
            self._client.run(self._client.request(token, "read", "auth/token/lookup-self"))
            for _ in range(_QUOTA_REQUESTS + 1)
        ]
        assert replies[-1].status == 429
        yield
        self._change_quota("delete")

    def _change_quota(self, method, **settings):
        with self._client.inside(""), self._address("127.0.0.3"):
            self._client.root(method, _QUOTA, **settings)

    @contextmanager
    def _address(self, address):
        self._client.address = address
        yield
        self._client.address = ADDRESS
