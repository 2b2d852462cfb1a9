"""TLS settings for plugins that take their certificates as a PEM bundle."""

from ssl import SSLContext
from typing import Annotated

from ....common.errors import InvalidRequest
from ....common.trust import certificates_in
from ....framework import Field, Params
from ....framework.formats.jsontext import loads
from ...client_tls import tls_context


class BundleSettings(Params):
    """The settings for TLS that some plugins have in common."""

    tls: Annotated[bool, Field("If true, use TLS. It is also enabled by insecure_tls, pem_bundle or pem_json.")] = True
    insecure_tls: Annotated[bool, Field("If true, skip verification of the server's TLS certificate.")] = False
    pem_bundle: Annotated[
        str,
        Field("PEM bundle with the client's private key and certificate, CA certificates, or both.", sensitive=True),
    ] = ""
    pem_json: Annotated[
        str, Field("JSON alternative to pem_bundle, in the format that pki/issue returns.", sensitive=True)
    ] = ""


def bundle_warnings(settings: BundleSettings) -> list[str]:
    """Return a warning if ``pem_bundle`` is ignored because ``pem_json`` is set."""
    return ["pem_bundle has no effect, because pem_json is set"] if settings.pem_bundle and settings.pem_json else []


def bundle_context(settings: BundleSettings) -> SSLContext | None:
    """Return the TLS context for the settings, or None if TLS is off. Raises InvalidRequest if the PEM is invalid."""
    setting = "pem_json" if settings.pem_json else "pem_bundle"
    bundle = _pem_json_to_bundle(settings.pem_json) if settings.pem_json else settings.pem_bundle
    if not (bundle or settings.tls or settings.insecure_tls):
        return None
    if "PRIVATE KEY" not in bundle:
        return tls_context(bundle, setting, insecure=settings.insecure_tls)
    # The first certificate is the client's, and the others are those of the CA
    ca_certificates = "\n".join(certificates_in(bundle)[1:])
    return tls_context(ca_certificates, setting, insecure=settings.insecure_tls, client=bundle)


def _pem_json_to_bundle(text: str) -> str:
    """Convert the JSON data of a ``pki/issue`` response to a PEM bundle. Raises InvalidRequest if it is malformed."""
    try:
        data = loads(text.encode())
        chain = data.get("ca_chain") or [data.get("issuing_ca", "")]
        return "\n".join([data.get("private_key", ""), data.get("certificate", ""), *chain]).strip()
    except ValueError, AttributeError, TypeError:
        raise InvalidRequest(
            "pem_json must be a JSON object with the string fields certificate, private_key and issuing_ca"
        ) from None
