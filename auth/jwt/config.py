"""The stored configuration of the token issuer."""

import ssl
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Annotated, Any, override

from ...common.errors import InvalidRequest
from ...common.records import record_class
from ...common.trust import client_context, public_keys
from ...framework import Field
from ...framework.settings import Settings
from ...framework.stored_record import later_field
from ...framework.vault_types import pem_list_problem
from ...framework.wire import LIMITS, LINE, LIST, LOWER_NAME, OBJECT, PASTED
from .products import redact_provider_config

ALGORITHMS = ("RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA")
"""Only asymmetric algorithms are allowed. With HMAC, anyone could sign tokens by using the public key as the secret."""
_KEY_SOURCES = ("jwt_validation_pubkeys", "jwks_url", "jwks_pairs", "oidc_discovery_url")
_JWKS_PAIR_FIELDS = {"jwks_url", "jwks_ca_pem"}


@record_class(frozen=True, slots=True)
class Config(Settings):
    """The stored configuration."""

    oidc_discovery_url: Annotated[
        str, Field("OIDC discovery URL of the issuer, without the .well-known part.", PASTED)
    ] = ""
    oidc_discovery_ca_pem: Annotated[
        str, Field("PEM-encoded CA certificates for the discovery URL. Defaults to the system CAs.")
    ] = ""
    jwks_url: Annotated[str, Field("URL of a JSON Web Key Set.", PASTED)] = ""
    jwks_ca_pem: Annotated[str, Field("PEM-encoded CA certificates for the JWKS URL. Defaults to the system CAs.")] = ""
    jwks_pairs: Annotated[
        tuple[Mapping[str, str], ...],
        Field("List of JSON Web Key Sets: objects with jwks_url and, optionally, jwks_ca_pem.", LIST),
    ] = ()
    jwt_validation_pubkeys: Annotated[
        tuple[str, ...], Field("Public keys or certificates, in PEM.", vault_check=pem_list_problem)
    ] = ()
    bound_issuer: Annotated[str, Field("The issuer that tokens must have.")] = ""
    jwt_supported_algs: Annotated[
        tuple[str, ...], Field("Signature algorithms that are accepted; by default all.", LIMITS)
    ] = ()
    default_role: Annotated[str, Field("Role to use if a login does not specify one.", LOWER_NAME)] = ""
    override_allowed_server_names: Annotated[
        tuple[str, ...],
        Field("Name to expect in the key server's TLS certificate, if it differs from the host in the URL."),
    ] = ()
    oidc_client_id: Annotated[str, Field("OAuth client ID at the OIDC provider.", PASTED)] = ""
    oidc_client_secret: Annotated[
        str, Field("OAuth client secret. Omit it for a public client.", LINE, sensitive=True)
    ] = field(default="", repr=False)
    oidc_response_mode: Annotated[str, Field("OAuth response mode: query or form_post.")] = ""
    oidc_response_types: Annotated[
        tuple[str, ...], Field("OAuth response types: code, or id_token, which requires form_post.")
    ] = ()
    oidc_skip_userinfo: Annotated[
        bool, Field("Use only the claims in the ID token, and never query the provider's userinfo endpoint.")
    ] = later_field(False)
    oidc_allow_azp_only: Annotated[
        bool, Field("Accept ID tokens that name the client only in azp, if the role's bound_audiences has their aud.")
    ] = later_field(False)
    namespace_in_state: Annotated[
        bool,
        Field("Accepted for older clients and ignored. The namespace is part of the callback path.", deprecated=True),
    ] = True
    provider_config: Annotated[
        Mapping[str, Any], Field("Provider-specific settings. The provider key names the provider.", OBJECT)
    ] = field(default_factory=dict, repr=False)

    @override
    def wire(self) -> dict[str, Any]:
        """Return the configuration as API response data, with the secrets in ``provider_config`` redacted."""
        data = Settings.wire(self)
        for name in ("oidc_skip_userinfo", "oidc_allow_azp_only"):  # Vault does not have these settings.
            if not data[name]:
                del data[name]
        return data | {
            "provider_config": redact_provider_config(self.provider_config),
            "status": "valid",
        }

    @override
    def check(self) -> None:
        """Raise InvalidRequest if a setting is invalid or conflicts with another."""
        if sum(1 for name in _KEY_SOURCES if getattr(self, name)) != 1:
            raise InvalidRequest(f"exactly one of {', '.join(map(repr, _KEY_SOURCES))} must be set")
        for algorithm in self.jwt_supported_algs:
            if algorithm not in ALGORITHMS:
                raise InvalidRequest(f'invalid jwt_supported_algs: unsupported signing algorithm "{algorithm[:64]}"')
        for pem in self.jwt_validation_pubkeys:
            parse_keys(pem)
        for pair in self.jwks_pairs:
            all_strings = isinstance(pair, dict) and all(isinstance(value, str) for value in pair.values())
            if not (all_strings and pair.keys() <= _JWKS_PAIR_FIELDS and pair.get("jwks_url")):
                raise InvalidRequest("jwks_pairs must be a list of objects with jwks_url and, optionally, jwks_ca_pem")
        cas = [pair.get("jwks_ca_pem") for pair in self.jwks_pairs]
        cas += [
            self.jwks_ca_pem if self.jwks_url else "",
            self.oidc_discovery_ca_pem if self.oidc_discovery_url else "",
        ]
        for pem in filter(None, cas):
            check_certificates(pem)
        if self.oidc_client_secret and not self.oidc_client_id:
            raise InvalidRequest("both 'oidc_client_id' and 'oidc_client_secret' must be set for OIDC")
        if self.oidc_client_id and not self.oidc_discovery_url:
            raise InvalidRequest("'oidc_discovery_url' must be set for OIDC")
        if self.oidc_response_mode not in ("", "query", "form_post"):
            raise InvalidRequest(f'invalid response_mode: "{self.oidc_response_mode[:64]}"')
        if unsupported := [value for value in self.oidc_response_types if value not in ("code", "id_token")]:
            raise InvalidRequest(f"invalid response_types {unsupported}. 'code' and 'id_token' are allowed")
        if "id_token" in self.oidc_response_types and self.oidc_response_mode != "form_post":
            raise InvalidRequest("a 'response_type' of 'id_token' needs a 'response_mode' of 'form_post'")
        if len(self.override_allowed_server_names) > 1:
            raise InvalidRequest("override_allowed_server_names accepts only one name")


def parse_keys(pem: str) -> Sequence[Any]:
    """Parse public keys or certificates in PEM. Raises InvalidRequest."""
    try:
        return public_keys(pem)
    except ValueError:
        raise InvalidRequest("error parsing public key: data does not contain any valid public keys") from None


def check_certificates(pem: str) -> None:
    """Raise InvalidRequest if ``pem`` does not contain CA certificates."""
    try:
        client_context(pem)
    except ssl.SSLError:
        raise InvalidRequest("the CA certificates are not in PEM format") from None
