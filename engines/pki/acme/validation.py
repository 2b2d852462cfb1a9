"""Validates challenges in the background. Failed attempts are retried, because DNS changes take time to propagate."""

import asyncio
import logging
from functools import partial
from typing import override

from ....common.backoff import Backoff
from ....common.clock import rfc3339
from ....common.errors import CaveauError
from ....framework.engine import Context
from ....framework.storage import View
from .challenges import VALIDATORS
from .exchange import AcmeBase
from .jws import thumbprint
from .network import Network
from .problems import ConnectionFailed, Problem
from .records import INVALID, VALID, Account, Authorization

_log = logging.getLogger(__name__)
_PREFIX = "acme-validation/"
"""Prefix of the ids under which attempts are scheduled."""
_BACKOFF, _MAX_RETRIES = Backoff(2.0, 10.0, factor=2.5), 3
_ATTEMPT_TIMEOUT_SECONDS = 20.0
_MAX_CONCURRENT_VALIDATIONS = 64
_BUSY_RETRY_SECONDS = 2.0
_CRASH_RETRY_SECONDS = 60.0  # An attempt is retried after this time if the server stopped during it.


class Validation(AcmeBase):
    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._validation_tasks: dict[str, asyncio.Task[None]] = {}

    @override
    async def cleanup(self) -> None:
        """Cancel the running challenge validations, and release the mount's other resources."""
        for task in self._validation_tasks.values():
            task.cancel()
        await super().cleanup()

    def schedule_validation(self, storage: View, authorization: Authorization, delay: float = 0.0) -> None:
        """Schedule an attempt to validate the active challenge ``delay`` seconds from now."""
        if (system := self.context.system) is not None:
            when = self.clock.time() + delay
            system.schedule(storage, when, f"{_PREFIX}{authorization.account}/{authorization.id}")

    @override
    async def due(self, storage: View, id: str) -> None:
        """Start a scheduled validation in a background task, or postpone it if too many are running."""
        if not id.startswith(_PREFIX):
            return await super().due(storage, id)
        authorization = await Authorization.find(storage, *id.removeprefix(_PREFIX).split("/"))
        account = None if authorization is None else await Account.find(storage, authorization.account)
        if authorization is None or authorization.active_challenge is None or account is None:
            return None
        if authorization.id in self._validation_tasks or len(self._validation_tasks) >= _MAX_CONCURRENT_VALIDATIONS:
            self.schedule_validation(storage, authorization, _BUSY_RETRY_SECONDS)
            return None
        self.schedule_validation(storage, authorization, _CRASH_RETRY_SECONDS)
        settings = await self.acme_settings(storage)
        network = Network(
            settings.dns_resolver,
            settings.allowed_addresses,
            settings.challenge_permitted_ip_ranges,
            settings.challenge_excluded_ip_ranges,
        )
        work = self.validate(authorization, thumbprint(account.jwk), network)
        task = self._validation_tasks[authorization.id] = asyncio.create_task(work, name="validate an ACME challenge")
        task.add_done_callback(lambda _: self._validation_tasks.pop(authorization.id, None))
        return None

    async def validate(self, authorization: Authorization, thumbprint: str, network: Network) -> None:
        """Try to validate the chosen challenge once, and store the result."""
        challenge, problem = authorization.active_challenge, None
        assert challenge is not None
        key_authorization = f"{challenge.token}.{thumbprint}"  # RFC 8555 section 8.1
        try:
            async with asyncio.timeout(_ATTEMPT_TIMEOUT_SECONDS):
                await VALIDATORS[challenge.type](authorization.identifier["value"], key_authorization, network)
        except Problem as error:
            problem = error
        except TimeoutError:
            problem = ConnectionFailed(f"no response within {_ATTEMPT_TIMEOUT_SECONDS:.0f} seconds")
        except Exception:
            _log.exception("validating an ACME challenge failed")
            problem = ConnectionFailed("the validation failed; see the server log for details")
        try:
            await self.transact(
                partial(self._record_attempt, ids=(authorization.account, authorization.id), problem=problem)
            )
        except CaveauError as error:
            _log.warning("failed to store the result of an ACME challenge, so it will be validated again: %s", error)

    async def _record_attempt(self, storage: View, ids: tuple[str, str], problem: Problem | None) -> None:
        """Store the result of a validation attempt: mark the challenge valid, schedule a retry, or mark it invalid."""
        authorization = await Authorization.find(storage, *ids)
        if authorization is None or (challenge := authorization.active_challenge) is None:
            return
        challenge.error = None if problem is None else problem.document
        if problem is None:
            challenge.validated = rfc3339(int(self.clock.time()))
            challenge.status = authorization.status = VALID
        elif authorization.attempts < _MAX_RETRIES:
            self.schedule_validation(storage, authorization, _BACKOFF.delay(authorization.attempts + 1))
            authorization.attempts += 1
        else:
            challenge.status = authorization.status = INVALID
        authorization.save(storage)
