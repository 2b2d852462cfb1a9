"""Stores the token between commands, in a file (by default ``~/.vault-token``) or with an external token helper.

The helper is the executable that ``token_helper`` in ``~/.vault`` names. It is called with ``get``, ``store`` (with the
token on standard input) or ``erase``. The token is never passed as an argument.
"""

from __future__ import annotations

import os
import re

from ..common.text import NOT_TEXT_MESSAGE, decode_file_text, unix_newlines
from . import environment

_HELPER_SETTING = re.compile(r'^\s*token_helper\s*=\s*"([^"]+)"', re.MULTILINE)


class TokenStoreError(Exception):
    """The token could not be read or stored."""


def current_token() -> str:
    """Return the token that commands use: from the environment, else the stored one, else ""."""
    return environment.lookup("TOKEN") or stored_token()


def stored_token() -> str:
    """Return the token from the token helper or the token file, or "" if there is none. Raises TokenStoreError."""
    if helper := _helper_path():
        return _run_helper(helper, "get").strip()
    try:
        with open(token_path(), "rb") as file:
            return decode_file_text(file.read()).strip()
    except FileNotFoundError:
        return ""
    except OSError as e:
        raise TokenStoreError(f"cannot read the token file {token_path()}: {e.strerror}") from e
    except UnicodeDecodeError as e:
        raise TokenStoreError(f"the token file {token_path()} {NOT_TEXT_MESSAGE}") from e


def store(token: str) -> None:
    """Store ``token``. The file is replaced atomically, and only its owner can read it."""
    from ..common.host.files import write_private  # imported lazily, because few commands need that package

    if helper := _helper_path():
        _run_helper(helper, "store", token)
        return
    path = token_path()
    try:
        write_private(path, token.encode())
    except OSError as e:
        raise TokenStoreError(f"cannot write the token file {path}: {e.strerror}") from e


def token_path() -> str:
    """Return the path of the token file."""
    # Unlike other variables, this one has no VAULT_ form. Vault ignores VAULT_TOKEN_PATH, so applications use that name
    # for files of their own, which a login must not overwrite.
    return os.environ.get("BAO_TOKEN_PATH") or os.path.join(os.path.expanduser("~"), ".vault-token")


def _helper_path() -> str:
    """Return the path of the configured token helper, or "". Raises TokenStoreError if it is not absolute."""
    config = environment.lookup("CONFIG_PATH") or os.path.join(os.path.expanduser("~"), ".vault")
    try:
        with open(config, "rb") as file:
            match = _HELPER_SETTING.search(unix_newlines(decode_file_text(file.read())))
    except (OSError, UnicodeDecodeError):
        return ""
    if not match:
        return ""
    helper = os.path.expanduser(match.group(1))
    if not os.path.isabs(helper):
        raise TokenStoreError(f"token_helper in {config} must be an absolute path")
    return helper


def _run_helper(helper: str, action: str, token: str = "") -> str:
    """Run the token helper with ``action``, and return its output. Raises TokenStoreError if it fails."""
    import subprocess  # imported lazily: it is a tenth of the import time, and helpers are rare

    try:
        result = subprocess.run(  # noqa: S603 - the owner of the home directory configured this helper
            [helper, action], input=token, capture_output=True, text=True, check=False
        )
    except OSError as e:
        raise TokenStoreError(f"cannot run the token helper: {e}") from e
    if result.returncode:
        raise TokenStoreError(f'token helper "{action}" failed: {result.stderr.strip()}')
    return result.stdout
