"""Recognizes SOPS files and Kubernetes Secrets, whose lines would also pass as those of a ``.env`` file.

The UI has the same checks in ``ui/src/secrets/import-formats.ts``.
"""

from __future__ import annotations

import base64
import json
import re
import shlex

from .dotenv import DotenvError, without_quoted_values

_CIPHERTEXT = re.compile(r'^[^\n#=]*[=:][ \t]*"?ENC\[AES256_GCM,data:', re.MULTILINE)
_DOTENV_CIPHERTEXT = re.compile(r"^[^\n#=]*=ENC\[", re.MULTILINE)
# SOPS encrypts a file with an unknown extension, such as .env.production, as a whole.
_WHOLE_FILE_CIPHERTEXT = re.compile(r'\s*\{\s*"data":\s*"ENC\[[^"]*",\s*"sops":')
_API_VERSION = re.compile(r'^[ \t-]*"?apiVersion"?:', re.MULTILINE)
_SECRET_KIND = re.compile(r"""^[ \t-]*"?kind"?:[ \t]*["']?(\w*Secret\b|ENC\[)""", re.MULTILINE)


def reject_other_formats(text: str, file: str, destination: str) -> None:
    """Raise DotenvError with the command that imports a SOPS file or a manifest. ``destination`` is shell text."""
    text = without_quoted_values(text.replace("\r", "\n"))
    is_manifest = _API_VERSION.search(text) and _SECRET_KIND.search(text)
    if _CIPHERTEXT.search(text):
        advice = "Decrypt it in a pipe:"
        if _DOTENV_CIPHERTEXT.search(text):
            # SOPS takes quotes, $ and # literally, so the values depend on which program has parsed the file so far.
            advice = (
                'If the service gets its values from "sops exec-env", this makes them the only fields:\n\n'
                f"    sops decrypt --input-type dotenv --output-type json {shlex.quote(file)} | "
                f"caveau kv put {destination} -\n\n"
                "If Compose reads the decrypted file, and so interprets its quotes, $ and #, use this instead:"
            )
            options, command = "--input-type dotenv --output-type dotenv", "import"
        elif _WHOLE_FILE_CIPHERTEXT.match(text):
            options, command = "--input-type binary --output-type binary", "import"
        else:
            options, command = "--output-type json", "import" if is_manifest else "put"
        raise DotenvError(
            f"This file is encrypted with SOPS. {advice}\n\n"
            f"    sops decrypt {options} {shlex.quote(file)} | caveau kv {command} {destination} -"
        )
    if is_manifest:
        raise DotenvError(
            "This file is a Kubernetes manifest. Import one Secret at a time, as JSON:\n\n"
            f"    kubectl get secret NAME -o json | caveau kv import {destination} -"
        )
    if text.lstrip().startswith("{"):
        raise DotenvError(
            'This file looks like JSON, but is not one valid Kubernetes Secret. Store other JSON with "caveau kv put".'
        )


def parse_kubernetes_secret(text: str) -> dict[str, str] | None:
    """Return the decoded values of an unencrypted Secret in JSON, or None for any other text. Raises DotenvError."""
    try:
        secret = json.loads(text)
    except (ValueError, RecursionError):
        return None
    if not isinstance(secret, dict) or secret.get("kind") != "Secret" or "sops" in secret:
        return None
    encoded, plain = secret.get("data") or {}, secret.get("stringData") or {}
    for section in (encoded, plain):
        if not isinstance(section, dict) or not all(isinstance(value, str) for value in section.values()):
            raise DotenvError("The Secret's data and stringData must map names to strings. Quote any numbers.")
    return {**{name: _decode(name, value) for name, value in encoded.items()}, **plain}


def _decode(name: str, value: str) -> str:
    try:
        return base64.b64decode("".join(value.split()), validate=True).decode()
    except UnicodeDecodeError:
        raise DotenvError(f"The value of {name!r} is binary. To store it as base64, move it to stringData.") from None
    except ValueError:
        raise DotenvError(f"The value of {name!r} is not base64. If it is plain text, move it to stringData.") from None
