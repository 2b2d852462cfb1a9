"""The login endpoint for the ``iam`` and ``ec2`` auth types."""

from collections.abc import Mapping
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...framework import Auth, Field, Params, Request, Response, update
from ...framework.wire import ANY, LOWER_NAME
from .ec2 import Ec2Logins
from .iam import IamLogins

_IAM_FIELDS = ("iam_http_request_method", "iam_request_url", "iam_request_body", "iam_request_headers")
_EC2_FIELDS = ("identity", "signature", "pkcs7")


class LoginParams(Params):
    role: Annotated[
        str, Field("Name of the role. The default is the name of the IAM user or role, or the image (AMI).", LOWER_NAME)
    ] = ""
    iam_http_request_method: Annotated[str, Field("Method of the signed request: POST.")] = ""
    iam_request_url: Annotated[str, Field("Base64-encoded URL of the signed request.")] = ""
    iam_request_body: Annotated[str, Field("Base64-encoded body of the signed request.")] = ""
    iam_request_headers: Annotated[
        Any, Field("Headers of the signed request, as a JSON object or base64-encoded JSON.", ANY, sensitive=True)
    ] = None
    identity: Annotated[str, Field("Identity document of the instance, in base64.")] = ""
    signature: Annotated[str, Field("RSA signature of the document, in base64.", sensitive=True)] = ""
    pkcs7: Annotated[str, Field("PKCS #7 message with the document, in base64.", sensitive=True)] = ""
    nonce: Annotated[
        str,
        Field(
            "Nonce that the instance must present at later logins. An empty nonce disables reauthentication.",
            sensitive=True,
        ),
    ] = ""


class AwsLogins(IamLogins, Ec2Logins):
    """Log in as an IAM user or role, or as an EC2 instance."""

    @update("login", auth=False)
    async def login(self, req: Request, p: LoginParams) -> Response:
        """Log in.

        IAM users and roles send a GetCallerIdentity request that they have signed for STS. EC2 instances send their
        identity document: in pkcs7, or in identity with its signature.
        """
        if _is_iam(p):
            principal = await self.identify_principal(req.storage, *(getattr(p, name) for name in _IAM_FIELDS))
            return Response(auth=await self.iam_login(req, p.role or principal.name.lower(), principal))
        document = await self.verify_document(req.storage, p.identity, p.signature, p.pkcs7)
        self.sweeper.start_if_due(self._sweep)
        nonce = p.nonce if "nonce" in p.given else None
        return Response(auth=await self.ec2_login(req, p.role or document.ami, document, nonce))

    @override
    def adopted_login(self, internal: Mapping[str, Any], meta: Mapping[str, str]) -> Mapping[str, Any]:
        """Convert the internal data and metadata of a token migrated from Vault or OpenBao to the data needed to renew
        it.
        """
        from .adoption import adopted_login

        return adopted_login(internal, meta)

    @override
    async def login_role(self, req: Request, p: LoginParams) -> str:
        """Return the name of the role that a login requests. Without ``role``, verify the caller's identity and return
        the lowercase name of the IAM principal, or the instance's AMI ID.
        """
        if p.role:
            return p.role
        if _is_iam(p):
            return (
                await self.identify_principal(req.storage, *(getattr(p, name) for name in _IAM_FIELDS))
            ).name.lower()
        return (await self.verify_document(req.storage, p.identity, p.signature, p.pkcs7)).ami

    @override
    async def renew_login(self, req: Request, auth: Auth) -> Auth:
        return await (self.renew_iam if "principal" in auth.internal else self.renew_ec2)(req, auth)


def _is_iam(p: LoginParams) -> bool:
    """Return whether a login is of the ``iam`` type. Raises InvalidRequest if fields are missing or conflict."""
    iam, ec2 = p.given & set(_IAM_FIELDS), p.given & set(_EC2_FIELDS)
    if iam and ec2:
        raise InvalidRequest("supplied auth values for both ec2 and iam auth types")
    if iam:
        if missing := [name for name in _IAM_FIELDS if not getattr(p, name)]:
            raise InvalidRequest(f"missing {missing[0]}")
        return True
    if not ec2:
        raise InvalidRequest("didn't supply required authentication values")
    if bool(p.pkcs7) == bool(p.identity and p.signature):
        raise InvalidRequest("send either pkcs7, or identity and signature")
    return False
