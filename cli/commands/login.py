"""``login``: exchange credentials for a token, and store it."""

from __future__ import annotations

import time
from contextlib import nullcontext
from typing import Any

from .. import environment, files, mfa_prompt, pairs, terminal, token_store
from ..client import Client, ClientError
from ..command import Arity, Command
from ..envelope import Secret
from ..errors import CommandError
from ..flags import Flag
from ..invocation import Invocation
from ..okta_login import show_number_challenge

SERVICE_ACCOUNT_TOKEN_PATH = "/var/run/secrets/kubernetes.io/serviceaccount/token"
PASSWORD_METHODS = ("userpass", "ldap", "okta", "radius")

_PASSWORD_HELP = """Usage: caveau login -method={0} [CONFIG K=V...]

  Logs in with a user name and a password. If the password is missing, there is a prompt.

      $ caveau login -method={0} username=ann
      Password (will be hidden):

Configuration:

  password=<string>
      The password; "password=-" reads it from standard input.

  username=<string>
      The user name."""

METHOD_HELP = {
    "token": """Usage: caveau login TOKEN [CONFIG K=V...]

  Checks a token and stores it. Without TOKEN, there is a prompt; "-" reads the token from standard input.

Configuration:

  token=<string>
      The token, as an alternative to the argument.

  lookup=<bool>
      Whether to look up the token on the server. The default is true.""",
    **{method: _PASSWORD_HELP.format(method) for method in PASSWORD_METHODS},
    "okta": f"""{_PASSWORD_HELP.format("okta")}

  totp=<string>
      A passcode of Okta Verify or Google Authenticator. Without it, Okta
      sends a push to the user's phone.

  provider=<string>
      Whose passcode it is, if the user has both: okta or google.""",
    "approle": """Usage: caveau login -method=approle [CONFIG K=V...]

  Logs in with the id of a role and one of its secret ids.

      $ caveau login -method=approle role_id=... secret_id=@/run/secret-id

Configuration:

  role_id=<string>
      The id of the role, which is not its name.

  secret_id=<string>
      The secret id, unless the role needs none; "secret_id=-" reads it from
      standard input and "secret_id=@file" from a file.""",
    "aws": """Usage: caveau login -method=aws [CONFIG K=V...]

  Logs in as an IAM user or role, with a signed request for the caller's
  identity. The credentials are those in the environment
  (AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN), or in
  ~/.aws/credentials (AWS_PROFILE).

      $ caveau login -method=aws role=dev

Configuration:

  aws_access_key_id=<string>, aws_secret_access_key=<string>,
  aws_security_token=<string>
      Other credentials.

  header_value=<string>
      The iam_server_id_header_value of the server, if it has one.

  region=<string>
      Region of the STS endpoint that the server asks. The default is us-east-1.

  role=<string>
      The role to log in as. The default is the name of the IAM user or role.""",
    "gcp": """Usage: caveau login -method=gcp [CONFIG K=V...]

  Logs in as a service account of Google Cloud, with a token that its key has
  signed.

      $ caveau login -method=gcp role=dev credentials=@key.json

Configuration:

  credentials=<string>
      The JSON key of the service account. The default is the file in
      GOOGLE_APPLICATION_CREDENTIALS.

  jwt=<string>
      A token instead, such as the identity token of an instance.

  jwt_exp=<int>
      Minutes until the signed token expires. The default is 15.

  role=<string>
      The role to log in as.""",
    "oidc": """Usage: caveau login -method=oidc [CONFIG K=V...]

  Logs in through an OpenID provider, in a browser.

      $ caveau login -method=oidc role=dev

Configuration:

  role=<string>
      The role to log in as; the default is the default_role of the method.

  callbackmode=<string>
      The callback_mode of the role: client, direct or device. The default is
      client.

  port=<string>
      Local port to which the browser is redirected. The default is 8250.

  listenaddress=<string>
      Local address for it. The default is localhost.

  callbackhost=<string>, callbackport=<string>, callbackmethod=<string>
      Host, port and scheme of the address in the provider's settings, if they
      differ from those.

  skip_browser=<bool>
      Show the address, and open no browser. The default is false.""",
    "kubernetes": f"""Usage: caveau login -method=kubernetes [CONFIG K=V...]

  Logs in as a Kubernetes service account.

Configuration:

  jwt=<string>
      The service account's token. The default is the one in
      {SERVICE_ACCOUNT_TOKEN_PATH}.

  role=<string>
      The role to log in as.""",
}


class LoginError(Exception):
    """The login failed for a reason other than an API error."""


def generic_help(method: str) -> str:
    """Return the help text for an auth method that has no specific support in the CLI."""
    return (
        f"Usage: caveau login -method={method} [CONFIG K=V...]\n\n"
        f"  The K=V pairs are sent to auth/{method}/login (see -path). A username becomes part of the\n"
        '  path. For the names, see "caveau path-help".'
    )


def login(run: Invocation) -> int:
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
                terminal.error("The login has succeeded, but the token is only shown here.")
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
        should_look_up = environment.parse_bool(str(credentials.get("lookup", "true")))
    except ValueError as e:
        raise LoginError(f"failed to parse lookup as a boolean: {e}") from e
    if should_look_up:
        headers = {name: value for name, value in run.client.settings.headers.items() if name != "X-Vault-Wrap-TTL"}
        try:
            response = run.client.with_settings(token=token, headers=headers).request_secret(
                "GET", "auth/token/lookup-self"
            )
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
    "Logs in, shows the token, and stores it for later commands. The default method is token.\n\n"
    "    $ caveau login -\n"
    "    $ caveau login -method=userpass username=ann\n"
    "    $ caveau login -method=approle role_id=... secret_id=@/run/secret-id\n\n"
    'For the parameters of a method, see "caveau auth help TYPE".',
    usage="[options] [AUTH K=V...]", arity=Arity(0, None), formats=True, field=True,
    flags=(
        Flag("method", "string", 'Type of the auth method. The default is "token".', default="token"),
        Flag("no-print", "bool", "Store the token, but do not show it."),
        Flag("no-store", "bool", "Show the token, but do not store it."),
        Flag("path", "string", "Where the method is mounted. The default is its type."),
        Flag("token-only", "bool", "Print only the token, and do not store it (-field=token -no-store)."),
    ),
)  # fmt: skip
