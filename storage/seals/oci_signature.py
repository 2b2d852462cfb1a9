"""Signs requests to Oracle Cloud (OCI): version 1, based on draft-cavage-http-signatures-08 with RSA-SHA256."""

import configparser
import hashlib
import os
from base64 import b64encode
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

from cryptography.hazmat.primitives.asymmetric.padding import PKCS1v15
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from ...common.text import NOT_TEXT_MESSAGE, decode_file_text, unix_newlines

_DEFAULT_CONFIG_FILE = "~/.oci/config"


class OciRequestSigner:
    """Signs requests with an API key. ``key_id`` has the form TENANCY/USER/FINGERPRINT."""

    def __init__(self, key_id: str, key: RSAPrivateKey) -> None:
        self._key_id, self._key = key_id, key

    @classmethod
    def from_profile(cls) -> Self:
        """Load the API key of a profile in the OCI CLI's configuration file. Raises OSError or ValueError."""
        config_path, name = (
            os.environ.get("OCI_CONFIG_FILE") or _DEFAULT_CONFIG_FILE,
            os.environ.get("OCI_CONFIG_PROFILE") or "DEFAULT",
        )
        parser = configparser.ConfigParser(interpolation=None)
        try:
            text = decode_file_text(Path(config_path).expanduser().read_bytes())
            parser.read_string(unix_newlines(text), config_path)
        except UnicodeDecodeError:
            raise ValueError(f"{config_path} {NOT_TEXT_MESSAGE}") from None
        except configparser.Error as error:
            raise ValueError(error.message) from None
        if name != parser.default_section and not parser.has_section(name):
            raise ValueError(f"{config_path} has no profile {name}")
        profile = parser[name]
        missing = [setting for setting in ("tenancy", "user", "fingerprint", "key_file") if not profile.get(setting)]
        if missing:
            raise ValueError(f"profile {name} of {config_path} has no {missing[0]}")
        pem = Path(profile["key_file"]).expanduser().read_bytes()
        try:
            key = load_pem_private_key(pem, profile.get("pass_phrase", "").encode() or None)
        except TypeError as error:  # the pass phrase is missing, or the key needs none
            raise ValueError(f"{profile['key_file']}: {error}") from None
        if not isinstance(key, RSAPrivateKey):
            raise ValueError(f"{profile['key_file']} is not an RSA key")
        return cls(f"{profile['tenancy']}/{profile['user']}/{profile['fingerprint']}", key)

    def headers(self, method: str, url: str, body: bytes, date: str) -> dict[str, str]:
        """Return the headers, including the signature, for a request with a JSON body.

        ``date`` is an HTTP date (RFC 9110 section 5.6.7).
        """
        url_parts = urlsplit(url)
        request_headers = {
            "date": date,
            "host": url_parts.netloc,
            "content-length": str(len(body)),
            "content-type": "application/json",
            "x-content-sha256": b64encode(hashlib.sha256(body).digest()).decode(),
        }
        signed = {"date": date, "(request-target)": f"{method.lower()} {url_parts.path}", **request_headers}
        text = "\n".join(f"{name}: {value}" for name, value in signed.items())
        signature = b64encode(self._key.sign(text.encode(), PKCS1v15(), SHA256())).decode()
        fields = {"keyId": self._key_id, "algorithm": "rsa-sha256", "headers": " ".join(signed), "signature": signature}
        return request_headers | {
            "authorization": 'Signature version="1",' + ",".join(f'{k}="{v}"' for k, v in fields.items())
        }
