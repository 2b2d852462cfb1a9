"""A server with passkeys turned on, and the user ann."""

import pytest
from caveau.framework.totp import Totp
from caveau.tests.server.harness import Server
from caveau.tests.server.identity.accounts import PASSWORD, add_user, log_in
from caveau.tests.server.identity.passkeys.authenticator import ORIGIN, Authenticator

OWN = "identity/mfa/self/passkeys"


class PasskeyServer(Server):
    """``ann`` is the ID of ann's entity, and ``session`` a token from her login with the password."""

    async def prepare(self):
        await self.start()
        await self.call("update", "identity/passkey/config", {"origins": [ORIGIN]})
        self.ann = await add_user(self, "ann")
        self.session = await log_in(self, "ann")
        self.accessor = (await self.call("read", "sys/auth")).data["userpass/"]["accessor"]
        return self

    async def post(self, path, token="", /, **data):
        """Send a request, by default without a token, and return the response data."""
        return (await self.call("update", path, data, token)).data

    async def add_passkey(self, device=None, token=None, **proof):
        """Add a passkey for ann. The proof defaults to her password."""
        device, token = device or Authenticator(), token or self.session
        options = await self.post(f"{OWN}/options", token, **(proof or {"password": PASSWORD}))
        await self.post(f"{OWN}/add", token, name="Phone", credential=device.create(options))
        return device

    async def passkeys(self, token=None):
        return (await self.call("read", OWN, token=token or self.session)).data["passkeys"]

    async def proof(self, device, token=None):
        """Return the parameter with which a passkey confirms a change."""
        return {"current_passkey": device.sign(await self.post(f"{OWN}/challenge", token or self.session))}

    async def signed(self, device, **client_data):
        return device.sign(await self.post("identity/passkey/challenge"), **client_data)

    async def send(self, credential, **request_fields):
        """Log in with a signed challenge, and return the auth block."""
        return (
            await self.call("update", "identity/passkey/login", {"credential": credential}, "", **request_fields)
        ).auth

    async def passkey_login(self, device, **request_fields):
        return await self.send(await self.signed(device), **request_fields)

    async def password_login(self, password=PASSWORD):
        return (await self.call("update", "auth/userpass/login/ann", {"password": password}, "")).auth

    async def validate(self, auth, **payload):
        """Complete a login that requires MFA, and return its token."""
        body = {"mfa_request_id": auth["mfa_requirement"]["mfa_request_id"], "mfa_payload": payload}
        return (await self.call("update", "sys/mfa/validate", body, "")).auth["client_token"]

    async def validate_with(self, auth, device, **payload):
        return await self.validate(
            auth, passkey=[device.sign(auth["mfa_requirement"]["passkey"]["options"])], **payload
        )

    async def enable_app(self, **proof):
        """Set up an authenticator app for ann, and return her recovery codes."""
        app = Totp((await self.post("identity/mfa/self/generate", self.session))["key"])
        code = app.code(app.counter(self.clock.time()))
        return (await self.post("identity/mfa/self/enable", self.session, key=app.key, code=code, **proof))[
            "recovery_codes"
        ]

    async def require_passkey(self, device):
        """Make passkeys ann's second factor, and return her recovery codes."""
        return (await self.post(f"{OWN}/require", self.session, **await self.proof(device)))["recovery_codes"]

    async def enforce(self, name, *methods):
        data = {"mfa_method_ids": list(methods), "auth_method_types": "userpass"}
        await self.call("update", f"identity/mfa/login-enforcement/{name}", data)

    async def assign_app(self):
        """Issue a TOTP key to ann as an administrator. Return the method's ID and a valid code."""
        method = (await self.post("identity/mfa/method/totp", self.root, issuer="Caveau"))["method_id"]
        app = Totp("JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP")
        await self.post(
            "identity/mfa/method/totp/admin-generate", self.root, method_id=method, entity_id=self.ann, key=app.key
        )
        return method, app.code(app.counter(self.clock.time()))

    async def accept(self, invitation, device=None):
        """Accept an invitation with a passkey."""
        device, token = device or Authenticator(), invitation["invitation"]["token"]
        options = await self.post("identity/invitation/passkey-options", token=token)
        await self.call(
            "update", "identity/invitation/accept", {"token": token, "credential": device.create(options)}, ""
        )
        return device


@pytest.fixture
async def server():
    server = await PasskeyServer().prepare()
    yield server
    await server.seal()
