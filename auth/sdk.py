"""The public API for auth methods (entry point group ``caveau.auth``). It includes all of ``caveau.framework``."""

from ..common.errors import InvalidCredentials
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
from .roles import RoleName, StoredRole, StoredRoles

__all__ = [
    "AS_SENT", "LOWER_NAME", "Auth", "CaveauError", "Context", "Engine", "Field", "Intent", "InvalidCredentials",
    "InvalidRequest", "IssuedInternal", "Lease", "Memo", "MultipleErrors", "NoParams", "NotFound", "PageParams",
    "Params", "PermissionDenied", "ReadView", "RepairRules", "Request", "Response", "RoleName", "Settings",
    "StoredRole", "StoredRoles", "System", "TokenParams", "TokenSettings", "Unavailable", "View", "dataclass", "delete",
    "existing", "head", "is_compared_with_vault", "is_same_account", "later_field", "list_", "list_response",
    "name_wire", "new_uid", "patch", "read", "record_class", "recover", "renew", "revoke", "route", "scan", "token_uid",
    "update", "vault_would_reject",
]  # fmt: skip
