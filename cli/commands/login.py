"""``login``: exchange credentials for a token, and store it."""

from __future__ import annotations

import time
from contextlib import nullcontext
from typing import Any

from ...common.booleans import parse_bool
from .. import environment, files, mfa_prompt, pairs, terminal, token_store
from ..command import Arity, Command
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..http.client import Client, ClientError
from ..invocation import Invocation
from ..okta_login import show_number_challenge

SERVICE_ACCOUNT_TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount/token"
PASSWORD_METHODS = ("userpass", "ldap", "okta", "radius")

_PASSWORD_HELP = (
    "Usage: caveau login -method={0} [CONFIG K=V...]\n\n"
    "  Logs in with a username and password. If you omit the password, the command prompts for it.\n\n"
    "      $ caveau login -method={0} username=ann\n"
    "      Password (will be hidden):\n\n"
    "Configuration:\n\n  password=<string>\n"
    '      The password. To read the password from standard input, pass "password=-".\n\n'
    "  username=<string>\n"
    "      The username. Required."
)

METHOD_HELP = {
    "token": (
        "Usage: caveau login TOKEN [CONFIG K=V...]\n\n"
        "  Verifies an existing token and stores it for later commands. If you omit TOKEN, the command prompts for\n"
        '  the token. To read the token from standard input, pass "-" as TOKEN.\n\n'
        "Configuration:\n\n"
        "  token=<string>\n"
        "      The token to log in with, as an alternative to the TOKEN argument.\n\n"
        "  lookup=<bool>\n"
        "      Whether to verify the token by looking it up on the server. The default is true."
    ),
    **{method: _PASSWORD_HELP.format(method) for method in PASSWORD_METHODS},
    "okta": (
        f"{_PASSWORD_HELP.format('okta')}\n\n"
        "  totp=<string>\n"
        "      A passcode from Okta Verify or Google Authenticator. If you omit the passcode and Okta requires\n"
        "      MFA, Okta sends a push notification to your phone.\n\n"
        "  provider=<string>\n"
        '      The app that generated the passcode: "okta" for Okta Verify, or "google" for Google Authenticator.\n'
        "      Needed only if you have enrolled both apps."
    ),
    "approle": (
        "Usage: caveau login -method=approle [CONFIG K=V...]\n\n"
        "  Logs in with a role ID and a secret ID.\n\n"
        "      $ caveau login -method=approle role_id=... secret_id=@/run/secret-id\n\n"
        "Configuration:\n\n  role_id=<string>\n"
        "      The role ID (not the role name).\n\n"
        "  secret_id=<string>\n"
        '      The secret ID, if the role requires one. To read the secret ID from a file, pass "secret_id=@FILE".\n'
        '      To read it from standard input, pass "secret_id=-".'
    ),
    "aws": (
        "Usage: caveau login -method=aws [CONFIG K=V...]\n\n"
        "  Logs in as an IAM user or IAM role. The command signs an STS GetCallerIdentity request with your AWS\n"
        "  credentials, and the Caveau server sends that request to AWS to verify your identity.\n\n"
        "  The command reads the credentials from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN.\n"
        "  If these variables are not set, the command uses ~/.aws/credentials. AWS_PROFILE selects the profile.\n\n"
        "      $ caveau login -method=aws role=dev\n\n"
        "Configuration:\n\n  aws_access_key_id=<string>, aws_secret_access_key=<string>,\n"
        "  aws_security_token=<string>\n"
        "      AWS credentials to use instead of the environment variables and the credentials file.\n\n"
        "  header_value=<string>\n"
        "      Value of the X-Vault-AWS-IAM-Server-ID header. If the auth method has an iam_server_id_header_value\n"
        "      setting, pass the same value here.\n\n"
        "  region=<string>\n"
        "      AWS region of the STS endpoint that the Caveau server calls. The default is us-east-1.\n\n"
        "  role=<string>\n"
        "      The Caveau role to log in with. The default is the role that has the same name as your IAM user or\n"
        "      IAM role."
    ),
    "gcp": (
        "Usage: caveau login -method=gcp [CONFIG K=V...]\n\n"
        "  Logs in as a Google Cloud service account. The command signs a JWT with the service account's key,\n"
        "  and sends the JWT to the Caveau server.\n\n"
        "      $ caveau login -method=gcp role=dev credentials=@key.json\n\n"
        "Configuration:\n\n  credentials=<string>\n"
        "      The contents of the service account's JSON key file. By default, the command reads the file that\n"
        "      the GOOGLE_APPLICATION_CREDENTIALS environment variable points to.\n\n"
        "  jwt=<string>\n"
        "      An existing JWT to send instead of signing a new one, such as an instance identity token.\n\n"
        "  jwt_exp=<int>\n"
        "      Lifetime of the JWT that the command signs, in minutes. The default is 15.\n\n"
        "  role=<string>\n"
        "      The Caveau role to log in with."
    ),
    "oidc": (
        "Usage: caveau login -method=oidc [CONFIG K=V...]\n\n"
        "  Logs in through an OIDC identity provider. You complete the login in a browser.\n\n"
        "      $ caveau login -method=oidc role=dev\n\n"
        "Configuration:\n\n  role=<string>\n"
        "      The Caveau role to log in with. The default is the auth method's default_role setting.\n\n"
        "  callbackmode=<string>\n"
        "      The role's callback_mode setting: client, direct or device. The default is client. In client mode,\n"
        "      the command starts a local listener, to which the identity provider redirects the browser.\n\n"
        "  port=<string>\n"
        "      Port of the local listener. The default is 8250.\n\n"
        "  listenaddress=<string>\n"
        "      Address to which the local listener binds. The default is localhost.\n\n"
        "  callbackhost=<string>, callbackport=<string>, callbackmethod=<string>\n"
        "      Host, port and scheme of the redirect URI that is registered with the identity provider. In client\n"
        "      mode, the defaults are localhost, the port of the local listener, and http.\n\n"
        "  skip_browser=<bool>\n"
        "      Print the login URL without opening a browser. The default is false."
    ),
    "kubernetes": f"""Usage: caveau login -method=kubernetes [CONFIG K=V...]

  Logs in as a Kubernetes service account.

Configuration:

  jwt=<string>
      The Kubernetes service account token. By default, the command reads the token from
      {SERVICE_ACCOUNT_TOKEN_PATH}.

  role=<string>
      The Caveau role to log in with.""",
}


class LoginError(Exception):
    """The login failed for a reason other than an API error."""


def generic_help(method: str) -> str:
    """Return the help text for an auth method that has no specific support in the CLI."""
    return (
        f"Usage: caveau login -method={method} [CONFIG K=V...]\n\n"
        f"  Sends the K=V pairs as request parameters to auth/{method}/login. If the auth method is mounted at\n"
        "  another path, set -path. If you pass username=NAME, the command appends /NAME to the login path.\n\n"
        f'  To list the parameters, run "caveau path-help auth/{method}/login".'
    )


def login(run: Invocation) -> int:
    """Run ``caveau login``: authenticate with the chosen auth method, complete MFA if required, and store and print the
    token. Return 2 if the token could not be stored.
    """
    flags = run.flags
    field, store = flags.get_string("field"), not flags.get_bool("no-store")
    if flags.get_bool("token-only"):
        field, store = "token", False
    if not store and flags.get_bool("no-print"):
        raise CommandError("-no-store and -no-print cannot be used together", 1)
    method = (flags.get_string("method") or "token").strip()
    credentials = _parse_credentials(run, method)
    try:
        secret = _authenticate(run, method, credentials)
        if store and secret.get("wrap_info"):
            secret = _unwrap(run.client, secret)
        if mfa_prompt.is_required(secret) and (validated := mfa_prompt.validate(run, secret)):
            secret = validated
    except (ClientError, LoginError, OSError, token_store.TokenStoreError) as e:
        raise CommandError(f"Error authenticating: {e}") from e
    if flags.get_bool("token-only") and secret.get("wrap_info"):
        field = "wrapping_token"
    if store and (token := (secret.get("auth") or {}).get("client_token")):
        try:
            _store_token(token)
        except token_store.TokenStoreError as e:
            terminal.error(f"Error storing token: {e}")
            if not flags.get_bool("no-print"):  # the token is valid, and would otherwise be lost
                terminal.error("The login succeeded, but the token was not stored. It is shown only here.")
                run.print_secret(secret, field)
            return 2
    if flags.get_bool("no-print"):
        return 0
    if not field and run.is_table:
        _print_success(secret, store)
    return run.print_secret(secret, field)


def _parse_credentials(run: Invocation, method: str) -> dict[str, Any]:
    """Parse the K=V arguments. For the token method, a first argument without "=" is the token."""
    arguments = list(run.args)
    if method == "token" and arguments and "=" not in arguments[0]:
        first = arguments.pop(0)
        arguments.insert(0, "token=" + files.read_argument(first))
    try:
        return pairs.parse(arguments)
    except pairs.PairError as e:
        raise CommandError(f"Error parsing configuration: {e}", 1) from e


def _authenticate(run: Invocation, method: str, credentials: dict[str, Any]) -> Secret:
    """Log in with an auth method, prompting for or generating missing credentials, and return the response.

    Raises ClientError or LoginError if the login fails.
    """
    if method == "token":
        return _login_with_token(run, credentials)
    mount = (run.flags.get_string("path") or str(credentials.pop("mount", ""))).strip("/") or method
    user = str(credentials.pop("username", "")).strip()
    if method in PASSWORD_METHODS:
        if not user:
            raise LoginError("'username' must be specified")
        if "password" not in credentials:
            credentials["password"] = _prompt_credential(run, "Password (will be hidden): ", "password")
        elif isinstance(password := credentials["password"], str):  # a file or pipe may end with a newline
            credentials["password"] = password.removesuffix("\n").removesuffix("\r")
    if method == "oidc" and "jwt" not in credentials:
        from .. import oidc_login  # imported lazily because its dependencies are slow to load

        return oidc_login.log_in(run.client.with_settings(token=""), mount, credentials)
    if method == "aws" and "iam_request_url" not in credentials and "pkcs7" not in credentials:
        credentials = _aws_login_body(credentials)
    if method == "gcp" and "jwt" not in credentials:
        credentials = _gcp_login_body(credentials)
    if method == "kubernetes" and "jwt" not in credentials:
        with open(SERVICE_ACCOUNT_TOKEN_PATH, encoding="utf-8") as file:
            credentials["jwt"] = file.read().strip()
    path = f"auth/{mount}/login" + (f"/{user}" if user else "")
    client = run.client.with_settings(token="")
    with show_number_challenge(client, mount, credentials) if method == "okta" else nullcontext():
        secret = client.write(path, credentials)
    if not secret or not (secret.get("auth") or secret.get("wrap_info")):
        raise LoginError("the server returned no token")
    return secret


def _aws_login_body(options: dict[str, Any]) -> dict[str, Any]:
    """Build an AWS login body with a signed STS request. Raises LoginError if there are no credentials."""
    from .. import aws_login

    try:
        return aws_login.build_login_body({name: str(value) for name, value in options.items()}, time.time())
    except ValueError as e:
        raise LoginError(str(e)) from None


def _gcp_login_body(options: dict[str, Any]) -> dict[str, Any]:
    """Build a GCP login body with a JWT signed by a service account key.

    Raises LoginError if the options or the key are invalid, or OSError if the key file cannot be read.
    """
    from .. import gcp_login

    role, key = str(options.get("role", "")), str(options.get("credentials", ""))
    try:
        return gcp_login.build_login_body(role, key, int(options.get("jwt_exp", 15)), time.time())
    except ValueError as e:
        raise LoginError(str(e)) from None


def _login_with_token(run: Invocation, credentials: dict[str, Any]) -> Secret:
    """Build a login response for an existing token, looking up its properties unless ``lookup=false`` is given."""
    if "token" not in credentials:
        credentials["token"] = _prompt_credential(run, "Token (will be hidden): ", "token").strip()
    token = str(credentials["token"])
    if not token:
        raise LoginError("a token must be passed to auth, please view the help for more information")
    auth: dict[str, Any] = {"client_token": token}
    try:
        should_look_up = parse_bool(str(credentials.get("lookup", "true")))
    except ValueError as e:
        raise LoginError(f"failed to parse lookup as a boolean: {e}") from e
    if should_look_up:
        headers = {name: value for name, value in run.client.settings.headers.items() if name != "X-Vault-Wrap-TTL"}
        try:
            # The server holds only requests with a valid token, so a lookup that needs an approval confirms it too.
            client = run.client.with_settings(token=token, headers=headers, returns_held=True)
            response = client.request_secret("GET", "auth/token/lookup-self")
        except ClientError as e:
            raise LoginError(f"error looking up token: {e}") from e
        data = (response or {}).get("data") or {}
        token_policies, identity_policies = data.get("policies"), data.get("identity_policies")
        auth |= {
            "accessor": data.get("accessor") or "",
            "policies": [
                *(token_policies or ()),
                *(name for name in identity_policies or () if name not in (token_policies or ())),
            ]
            or None,
            "token_policies": token_policies,
            "identity_policies": identity_policies,
            "metadata": data.get("meta"),
            "entity_id": data.get("entity_id") or "",
            "lease_duration": data.get("ttl") or 0,
            "renewable": bool(data.get("renewable")),
        }
    return {"auth": auth}


def _prompt_credential(run: Invocation, question: str, credential_name: str) -> str:
    """Prompt for a password or token with hidden input. Raises CommandError if prompting is impossible."""
    return run.prompt(
        question,
        lambda reason: (
            f"Error authenticating: cannot ask for a {credential_name}: {reason}. To pass one from a pipe, use "
            + ('"-" as the argument' if credential_name == "token" else f'"{credential_name}=-"')
            + ", which reads standard input."
        ),
        code=2,
    )


def _unwrap(client: Client, secret: Secret) -> Secret:
    """Unwrap a wrapped login response. Raises LoginError if it is empty."""
    headers = {name: value for name, value in client.settings.headers.items() if name != "X-Vault-Wrap-TTL"}
    inner = client.with_settings(token=secret["wrap_info"]["token"], headers=headers).write("sys/wrapping/unwrap")
    if not inner:
        raise LoginError("the wrapped response is empty")
    return inner


def _store_token(token: str) -> None:
    """Save the token with the token helper, and warn if an environment variable overrides it.

    Raises TokenStoreError if the token cannot be saved.
    """
    token_store.store(token)
    if name := environment.variable_name("TOKEN"):
        terminal.warn(terminal.wrap(
            f"WARNING! The {name} environment variable is set! The value of this variable will take precedence; if "
            f"this is unwanted please unset {name} or update its value accordingly."
        ) + "\n")  # fmt: skip


def _print_success(secret: Secret, stored: bool) -> None:
    """Print the login success message, unless MFA validation is still required."""
    if mfa_prompt.is_required(secret):
        return
    if stored:
        text = (
            "Success! You are now authenticated. The token information displayed below is already stored in the "
            'token helper. You do NOT need to run "caveau login" again. Future requests will automatically use '
            "this token."
        )
    else:
        text = "Success! You are now authenticated. The token is not stored; it is shown below."
    print(terminal.wrap(text) + "\n")


LOGIN = Command(
    "login", login,
    "Authenticates to the server and prints the resulting token. The token is stored for later commands. "
    'The\ndefault auth method is "token".\n\n'
    "    $ caveau login -\n"
    "    $ caveau login -method=userpass username=ann\n"
    "    $ caveau login -method=approle role_id=... secret_id=@/run/secret-id\n\n"
    'For the parameters of an auth method, see "caveau auth help TYPE".',
    usage="[options] [AUTH K=V...]", arity=Arity(0, None), formats=True, field=True,
    flags=(
        Flag("method", "string", 'Type of the auth method. The default is "token".', default="token"),
        Flag("no-print", "bool", "Store the token, but do not show it."),
        Flag("no-store", "bool", "Show the token, but do not store it."),
        Flag("path", "string", "Mount path of the auth method. The default is the value of -method."),
        Flag("token-only", "bool", "Print only the token, and do not store it. Equivalent to -field=token -no-store."),
    ),
)  # fmt: skip
