"""What a server's users own, and the checks that a wrong clock has not lost, revived or blocked any of it."""

from collections.abc import Awaitable, Callable
from itertools import count
from typing import Any

from caveau.framework.totp import decode_key, hotp
from cryptography import x509

HOUR, DAY = 3600.0, 86400.0
_PASSWORD = {"password": "a long password"}

Send = Callable[[str, str, Any, str | None], Awaitable[tuple[int, Any]]]
"""Takes a method, a path, a body, and a token other than the administrator's. Returns the status and the body."""


class Household:
    """Call ``set_up`` once. For each fault, call ``prepare``, ``use_with_wrong_clock`` and ``check``.

    ``now`` returns the right time. The server must keep deleted data for a day or longer.
    """

    def __init__(self, send: Send, now: Callable[[], float]) -> None:
        self._send, self._now, self._rounds = send, now, count()
        self._dead_tokens: list[str] = []

    async def _call(self, method: str, path: str, body: object = None, token: str | None = None) -> Any:
        status, response = await self._send(method, path, body, token)
        assert status < 300, (method, path, status, response)
        return response

    async def _create_token(self, **settings: object) -> str:
        response = await self._call("POST", "auth/token/create-orphan", {"policies": ["default"], **settings})
        return response["auth"]["client_token"]

    async def _accepts(self, token: str) -> bool:
        return (await self._send("GET", "auth/token/lookup-self", None, token))[0] == 200

    def _code(self) -> str:
        return hotp(self._totp_key, int(self._now()) // 30)

    async def _log_in(self, code: str) -> str:
        """Return the error, or an empty string."""
        status, response = await self._send("POST", "auth/family/login/ann", _PASSWORD, "")
        if status != 200:
            return f"the password: {response}"
        required = response["auth"]["mfa_requirement"]
        method = next(iter(required["mfa_constraints"].values()))["any"][0]["id"]
        body = {"mfa_request_id": required["mfa_request_id"], "mfa_payload": {method: [code]}}
        status, response = await self._send("POST", "sys/mfa/validate", body, "")
        return "" if status == 200 else f"the code: {response}"

    async def set_up(self) -> None:
        for path, kind in {"notes": "kv-v2", "ca": "pki", "keys": "transit"}.items():
            await self._call("POST", f"sys/mounts/{path}", {"type": kind, "config": {"max_lease_ttl": "175200h"}})
        await self._call("POST", "ca/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "175200h"})
        await self._call("POST", "ca/roles/web", {"allow_any_name": True, "key_type": "ec"})
        tidy = {"enabled": True, "tidy_revoked_certs": True, "tidy_cert_store": True, "interval_duration": "1h"}
        await self._call("POST", "ca/config/auto-tidy", tidy)
        await self._call("POST", "sys/auth/family", {"type": "userpass"})
        await self._call("POST", "auth/family/users/ann", _PASSWORD)
        token = (await self._call("POST", "auth/family/login/ann", _PASSWORD, ""))["auth"]["client_token"]
        key = (await self._call("POST", "identity/mfa/self/generate", {}, token))["data"]["key"]
        self._totp_key = decode_key(key)
        await self._call("POST", "identity/mfa/self/enable", {"key": key, "code": self._code(), **_PASSWORD}, token)

    async def prepare(self) -> None:
        """Create what must survive the next fault, and tokens that expire in a second. The clock must be right."""
        self._name = name = f"round-{next(self._rounds)}"
        await self._call("POST", f"notes/data/{name}", {"data": {"v": "1"}})
        await self._call("DELETE", f"notes/metadata/{name}")
        await self._call("POST", f"sys/mounts/{name}", {"type": "kv"})
        await self._call("POST", f"{name}/a", {"v": "1"})
        await self._call("DELETE", f"sys/mounts/{name}")
        await self._call("POST", f"keys/keys/{name}", {"auto_rotate_period": "24h"})
        issued = await self._call("POST", "ca/issue/web", {"common_name": "nas.lan", "ttl": "24h"})
        self._serial = issued["data"]["serial_number"]
        await self._call("POST", "ca/revoke", {"serial_number": self._serial})
        self._periodic = await self._create_token(period="24h")
        self._dead_tokens = [await self._create_token(type=kind, ttl="1s") for kind in ("batch", "service")]

    async def use_with_wrong_clock(self) -> list[str]:
        """Send the requests that leave a wrong time in the data, and return the violations."""
        violations = ["an expired token works" for token in self._dead_tokens[:2] if await self._accepts(token)]
        for kind in ("batch", "service"):
            token = await self._create_token(type=kind, ttl="10m")
            if kind == "batch":  # a service token lasts until its date, even if that is wrong
                self._dead_tokens.append(token)
            if not await self._accepts(token):
                violations.append(f"a new {kind} token does not work")
        await self._call("POST", "ca/tidy", {"tidy_revoked_certs": True, "safety_buffer": "1s"})
        await self._call("GET", "ca/crl/rotate")
        for _ in range(5):
            await self._log_in("000000")
        for _ in range(5):
            await self._send("POST", "auth/family/login/ann", {"password": "wrong"}, "")
        return violations

    async def check(self, *, expects_losses: bool = False) -> list[str]:
        """Return the violations. Call this when the clock has been right for more than two hours.

        ``expects_losses`` means that the clock was ahead for so long that the server has trusted it.
        """
        crl = x509.load_pem_x509_crl((await self._call("GET", "ca/cert/crl"))["data"]["certificate"].encode())
        login_error = await self._log_in(self._code())
        facts = {
            "the time is in doubt": not (await self._call("GET", "sys/seal-status")).get("time_in_doubt"),
            "an expired token works": not any([await self._accepts(token) for token in self._dead_tokens]),
            "the CRL is not valid now": (
                crl.last_update_utc.timestamp() - 60 <= self._now() < crl.next_update_utc.timestamp()
            ),
            f"the user cannot log in with {login_error}": not login_error,
        }
        if not expects_losses:
            serial = int(self._serial.replace(":", ""), 16)
            secrets = (await self._send("GET", "notes/deleted?list=true", None, None))[1].get("data", {})
            mounts = (await self._send("GET", "sys/deletions?list=true", None, None))[1].get("data", {})
            key = (await self._call("GET", f"keys/keys/{self._name}"))["data"]
            facts |= {
                "the deleted secret was purged": self._name in secrets.get("keys", ()),
                "the disabled mount was purged": f"'{self._name}/'" in repr(mounts),
                "the periodic token was deleted": await self._accepts(self._periodic),
                "the certificate is no longer revoked": crl.get_revoked_certificate_by_serial_number(serial),
                "the key was rotated early": key["latest_version"] == 1,
            }
        return [violation for violation, holds in facts.items() if not holds]
