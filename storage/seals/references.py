"""Settings that name where a secret is: ``env://VARIABLE``, ``file://PATH`` or systemd's ``credential://NAME``."""

import logging
import os
from pathlib import Path

from ...common.errors import InvalidRequest, NotSet
from ...common.text import NOT_TEXT_MESSAGE, decode_file_text
from ...framework.wire import strip_pasted

_log = logging.getLogger(__name__)


def read_reference(setting: str, source: str) -> bytes | None:
    """Return what ``source`` refers to, or None if it is a literal. Raises NotSet, naming ``setting``."""
    try:
        match source.partition("://"):
            case "env", "://", name:
                return os.fsencode(os.environ[name])
            case "credential", "://", name:
                return (Path(os.environ["CREDENTIALS_DIRECTORY"]) / Path(name).name).read_bytes()
            case "file", "://", path:
                return Path(path).read_bytes()
    except KeyError as error:
        if source.startswith("credential://"):
            raise NotSet(
                f"{setting}: CREDENTIALS_DIRECTORY is not in the environment. To use the credentials of the system "
                "service, run the command as root with -config=/etc/caveau/caveau.hcl"
            ) from None
        raise NotSet(f"{setting}: {error.args[0]} is not in the environment") from None
    except OSError as error:
        raise NotSet(f"{setting}: {error.filename or source}: {error.strerror}") from None
    return None


def resolve(setting: str, source: str) -> str:
    """Return a literal, which may start with ``string://``, or the text of a reference. Raises InvalidRequest."""
    if (content := read_reference(setting, source)) is None:
        return source.removeprefix("string://")
    try:
        text = strip_pasted(decode_file_text(content))
    except UnicodeDecodeError:
        raise InvalidRequest(f"{setting}: {source} {NOT_TEXT_MESSAGE}") from None
    if not text:
        raise InvalidRequest(f"{setting}: {source} is empty")
    return text


def resolve_or_keep(setting: str, source: str) -> str:
    """Like ``resolve``, but a broken reference does not stop the server, which another seal may be able to unseal."""
    try:
        return resolve(setting, source)
    except InvalidRequest:  # its message would quote a PIN that only looks like a reference
        _log.warning("the seal's %s names a variable or file that is empty or unreadable, so it is used as is", setting)
        return source
