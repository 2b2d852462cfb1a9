"""Auto-auth methods: one class, with its settings, for each type of ``method`` block."""

from .aws import Aws
from .clouds import Azure, Gcp
from .files import AppRole, Certificate, Jwt, Kubernetes, Password, TokenFile
from .method import Method, NoCredentials

__all__ = ["METHODS", "UNSUPPORTED_METHODS", "Method", "NoCredentials"]

METHODS: dict[str, type[Method]] = {
    "approle": AppRole,
    "aws": Aws,
    "azure": Azure,
    "cert": Certificate,
    "gcp": Gcp,
    "jwt": Jwt,
    "kubernetes": Kubernetes,
    "ldap": Password,
    "radius": Password,
    "token_file": TokenFile,
    "userpass": Password,
}
UNSUPPORTED_METHODS = dict.fromkeys(
    ("alicloud", "cf", "kerberos", "oci"), "the server does not support this auth method"
)
"""Methods of Vault's agent that are not supported, and why."""
