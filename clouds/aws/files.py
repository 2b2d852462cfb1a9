"""Reads the AWS shared config files, ``~/.aws/config`` and ``~/.aws/credentials``.

See docs.aws.amazon.com/sdkref/latest/guide/file-format.html.
"""

from __future__ import annotations

import os
from collections.abc import Mapping

from ...common.host.optional_packages import MissingExtra, extra
from .signature import Credentials

_BOTOCORE_SETTINGS = frozenset({
    "credential_process", "login_session", "role_arn", "sso_account_id", "sso_session", "web_identity_token_file",
})  # fmt: skip
"""Profile settings that name a credential source for which botocore is needed."""


def load_profile(name: str = "", file: str = "") -> Mapping[str, str]:
    """Return the settings of a profile, by default the one in AWS_PROFILE. ``file`` overrides the credentials file.

    Raises ValueError if a file cannot be parsed or a named profile does not exist.
    """
    from configparser import ConfigParser, Error  # Few servers need this module.

    name = name or os.environ.get("AWS_PROFILE") or os.environ.get("AWS_DEFAULT_PROFILE") or "default"
    config = os.environ.get("AWS_CONFIG_FILE") or "~/.aws/config"
    file = file or os.environ.get("AWS_SHARED_CREDENTIALS_FILE") or "~/.aws/credentials"
    settings: dict[str, str] = {}
    for path, section in ((config, name if name == "default" else f"profile {name}"), (file, name)):
        parser = ConfigParser(interpolation=None)
        try:
            parser.read(os.path.expanduser(path), "utf-8")
        except (Error, UnicodeDecodeError):
            raise ValueError(f"{path} cannot be read") from None
        settings |= parser[section] if parser.has_section(section) else {}
    if not settings and name != "default":
        raise ValueError(f"profile {name} not found in {config} or {file}")
    return settings


def load_credentials(name: str = "", file: str = "", *, access_keys: bool = True) -> Credentials | None:
    """Return the credentials of a profile, or None. Raises ValueError if they cannot be obtained.

    With ``access_keys`` false, static keys in the file are ignored, because a pod's IAM role takes precedence over
    them.
    """
    settings = load_profile(name, file)
    if not _BOTOCORE_SETTINGS.isdisjoint(settings):
        return _credentials_from_botocore(name, file)
    key, secret, session = (
        settings.get(f"aws_{name}", "") for name in ("access_key_id", "secret_access_key", "session_token")
    )
    return Credentials(key, secret, session) if key and secret and access_keys else None


def _credentials_from_botocore(name: str, file: str) -> Credentials | None:
    """Resolve a profile's credentials with botocore, which supports assumed roles, SSO and credential processes."""
    try:
        with extra("awskms", "this kind of credentials in ~/.aws"):
            from botocore.exceptions import BotoCoreError, ClientError
            from botocore.session import Session
    except MissingExtra as error:
        raise ValueError(str(error)) from None
    session = Session(profile=name or None)
    if file:
        session.set_config_variable("credentials_file", file)
    try:
        resolved = session.get_credentials()
        frozen = resolved and resolved.get_frozen_credentials()
    except (BotoCoreError, ClientError) as error:
        raise ValueError(f"failed to get AWS credentials: {error}") from None
    return Credentials(frozen.access_key, frozen.secret_key, frozen.token or "") if frozen else None
