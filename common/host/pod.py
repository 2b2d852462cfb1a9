"""The files that Kubernetes puts into the pod of this server."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from urllib.parse import urlsplit

from ..errors import NotSet

SERVICE_ACCOUNT_DIRECTORY = Path("/var/run/secrets/kubernetes.io/serviceaccount")
"""The directory with the pod's service account token and the API server's CA certificate."""
_LOGIN_PATHS = ("", "/", "/.well-known/openid-configuration", "/openid/v1/jwks")


async def pod_file(name: str) -> str:
    """Read a file from the service account directory. Returns an empty string outside a cluster."""
    try:
        return await asyncio.to_thread((SERVICE_ACCOUNT_DIRECTORY / name).read_text)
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
    """Return whether the pod's token may be sent to ``url``, whose certificate is from the pod's cluster.

    The Kubernetes auth method uses the token only to verify other identities, so every mount of it may do so. Unless
    ``allowed`` (``Context.server_credentials``) is set, the URL must be the pod's own API server address, because other
    machines in the cluster may have such certificates too. It also must not select another API resource.
    """
    host, port = (os.environ.get(f"KUBERNETES_SERVICE_{name}", "") for name in ("HOST", "PORT"))
    local_hosts = {f"[{host}]" if ":" in host else host} if host else set()
    local_hosts |= {f"{hostname}:{port}" for hostname in local_hosts}
    local_hosts |= {f"kubernetes{domain}" for domain in ("", ".default", ".default.svc", ".default.svc.cluster.local")}
    parts = urlsplit(url)
    is_local = parts.netloc.lower().removesuffix(":443") in local_hosts and parts.path in _LOGIN_PATHS
    return url.startswith("https://") and (allowed or is_local)
