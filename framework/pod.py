"""The files that Kubernetes puts into the pod of this server."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from urllib.parse import urlsplit

from .errors import NotSet

FOLDER = Path("/var/run/secrets/kubernetes.io/serviceaccount")
"""It has the token of the pod's service account and the CA certificate of the API server."""
_LOGIN_PATHS = ("", "/", "/.well-known/openid-configuration", "/openid/v1/jwks")


async def pod_file(name: str) -> str:
    """Return the contents of a file, which are empty outside a cluster."""
    try:
        return await asyncio.to_thread((FOLDER / name).read_text)
    except (OSError, UnicodeDecodeError):
        return ""


def api_address() -> str:
    """Return the URL of the API server of this server's pod. Raises NotSet outside a cluster."""
    names = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT_HTTPS")
    if missing := [name for name in names if not os.environ.get(name)]:
        raise NotSet(f"Missing environment variables: {', '.join(missing)}")
    host, port = (os.environ[name] for name in names)
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def may_send_pod_token(url: str, *, allowed: bool) -> bool:
    """Return whether the token of this pod may be sent to an API server at ``url``, which has proved with its
    certificate that it belongs to the pod's cluster.

    With this token, auth/kubernetes only lets others prove who they are. Every mount of it may use the token, but
    outside the root namespace only for the address that the pod itself knows: other machines there may have such
    certificates, too. The URL must not select another resource of the API server either. ``allowed``:
    ``Context.server_credentials``.
    """
    host, port = (os.environ.get(f"KUBERNETES_SERVICE_{name}", "") for name in ("HOST", "PORT"))
    own = {f"[{host}]" if ":" in host else host} if host else set()
    own |= {f"{each}:{port}" for each in own}
    own |= {f"kubernetes{domain}" for domain in ("", ".default", ".default.svc", ".default.svc.cluster.local")}
    parts = urlsplit(url)
    is_own = parts.netloc.lower().removesuffix(":443") in own and parts.path in _LOGIN_PATHS
    return url.startswith("https://") and (allowed or is_own)
