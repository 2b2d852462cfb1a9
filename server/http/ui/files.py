"""Serves the static files of the web UI."""

import gzip
import mimetypes
import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

AUTHORIZATION_PAGE: Final = re.compile(r"/ui/vault/(?P<api_path>(?:[^/]+/)*identity/oidc/provider/[^/]+/authorize)/?")
"""The authorization endpoint of an OIDC provider."""
_LOGIN_CALLBACK: Final = re.compile(r"/ui/vault/auth/.+/oidc/callback/?")  # can continue as the authorization page
_STATIC_DIRECTORY = Path(__file__).parent / "static"
_INDEX: Final = "index.html"
_MAX_ROUTE_DEPTH: Final = 256
_HEADERS: Final = {
    "Content-Security-Policy": "default-src 'none'; connect-src 'self'; img-src 'self'; script-src 'self'; "
    "style-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "Referrer-Policy": "no-referrer",
    "X-Frame-Options": "DENY",
}


class File(NamedTuple):
    headers: Mapping[str, str]
    content: bytes

    def compressed(self) -> File:
        return File({**self.headers, "Content-Encoding": "gzip"}, gzip.compress(self.content, mtime=0))


@cache
def _load_files() -> dict[str, tuple[File, File]]:
    """Load all static files, by name, each uncompressed and gzipped.

    All names except ``index.html`` contain a content hash, so browsers can cache those files indefinitely.
    """
    files = {}
    for path in _STATIC_DIRECTORY.iterdir():
        cache_control = "no-cache" if path.name == _INDEX else "public, max-age=31536000, immutable"
        type_ = mimetypes.guess_type(path.name)[0] or "application/octet-stream"
        if type_.startswith("text/"):
            type_ += "; charset=utf-8"
        headers = {"Content-Type": type_, "Cache-Control": cache_control, "Vary": "Accept-Encoding"}
        file = File(_HEADERS | headers, path.read_bytes())
        files[path.name] = file, file.compressed()
    return files


def find(path: str, encodings: str = "") -> File | None:
    """Return the file for a path under ``/ui/``, gzipped if the Accept-Encoding value ``encodings`` allows it.

    Paths without a file extension are client-side routes and get ``index.html``. So do all paths under ``/ui/vault/``,
    which are those of Vault's UI and the login callback. The first call reads the files, so do not call this on the
    event loop.
    """
    name = path.rpartition("/")[2]
    use_gzip = "gzip" in encodings and "gzip;q=0" not in encodings
    if "." in name and name != _INDEX and not path.startswith("/ui/vault/"):
        variants = _load_files().get(name)
        return variants and variants[use_gzip]
    # The page refers to its files with relative URLs, because a reverse proxy may serve the UI under a sub-path that
    # the server does not know. From a nested route, those URLs must first go back up to /ui/.
    headers, content = _load_files()[_INDEX][0]
    if AUTHORIZATION_PAGE.fullmatch(path) or _LOGIN_CALLBACK.fullmatch(path):
        # With response_mode=form_post, the page submits a form to the application. Browsers also apply form-action to
        # the application's own redirects after that, so it cannot name one origin.
        policy = headers["Content-Security-Policy"].replace("form-action 'none'", "form-action http: https:")
        headers = {**headers, "Content-Security-Policy": policy}
    depth = min(path.count("/") - 2, _MAX_ROUTE_DEPTH)
    index = File(headers, content.replace(b'="./', b'="./' + b"../" * depth))
    return index.compressed() if use_gzip else index
