"""The public API for auth methods (entry point group ``caveau.auth``). It includes all of ``caveau.framework``."""

from ..common.errors import InvalidCredentials
from ..common.formats.password_hashes import hash_problem
from ..framework import (
    AS_SENT,
    LOWER_NAME,
    Auth,
    CaveauError,
    Context,
    Engine,
    Field,
    Intent,
    InvalidRequest,
    Lease,
    Memo,
    MultipleErrors,
    NoParams,
    NotFound,
    PageParams,
    Params,
    PermissionDenied,
    ReadView,
    RepairRules,
    Request,
    Response,
    Settings,
    System,
    Unavailable,
    View,
    dataclass,
    delete,
    existing,
    head,
    later_field,
    list_,
    list_response,
    name_wire,
    patch,
    read,
    record_class,
    recover,
    renew,
    revoke,
    route,
    scan,
    update,
)
from ..framework.accounts import IssuedInternal
from ..framework.leniency import is_compared_with_vault, vault_would_reject
from ..framework.token_params import TokenParams, TokenSettings
from .account_uids import is_same_account, new_uid, token_uid
from .password_hashes import MAX_PASSWORD_BYTES, hash_password, should_rehash, verify_password
from .roles import RoleName, StoredRole, StoredRoles

__all__ = [
    "AS_SENT", "LOWER_NAME", "MAX_PASSWORD_BYTES", "Auth", "CaveauError", "Context", "Engine", "Field", "Intent",
    "InvalidCredentials", "InvalidRequest", "IssuedInternal", "Lease", "Memo", "MultipleErrors", "NoParams", "NotFound",
    "PageParams", "Params", "PermissionDenied", "ReadView", "RepairRules", "Request", "Response", "RoleName",
    "Settings", "StoredRole", "StoredRoles", "System", "TokenParams", "TokenSettings", "Unavailable", "View",
    "dataclass", "delete", "existing", "hash_password", "hash_problem", "head", "is_compared_with_vault",
    "is_same_account", "later_field", "list_", "list_response", "name_wire", "new_uid", "patch", "read", "record_class",
    "recover", "renew", "revoke", "route", "scan", "should_rehash", "token_uid", "update", "vault_would_reject",
    "verify_password",
]  # fmt: skip
