"""Everything that the model tolerates although an operation does not name it, each with its reason.

A caveat in the manual is not a reason. Nothing here lets a revoked credential work.
"""

from enum import Enum


class MayEnd(Enum):
    """Why a credential may stop working. If it does, it must never work again."""

    SHARED_NAME = "A token records its login by name, so the aliases that have had one name share their sessions."
    FORMER_ENTITY = "It records only its entity, which a login of the revoked user has belonged to."
    SAME_USER = "It is from another login of the same user. Only tokens, leases and webhooks are told apart by login."
    CALLERS_SESSION = "The caller's session is spared, but what it has authorized follows the user's other sessions."
    REPORTED = "The caller lacks the permission for this part of a revocation, and the response says so."
    ORPHANED = "It has lost its parent, but a token for another entity still depends on the user who created it."
    NEEDS_FACTOR = "Its login had no second factor, and one has been required since."
    REMOVED_BY_PERMISSION = "A caller who may remove it has done something that can."


class MayBeEasier(Enum):
    """Why a login may need fewer factors than before."""

    FACTOR_REMOVED = "The user has proved a factor, or an MFA administrator has acted, to remove one."
    REQUIREMENT_REMOVED = "An MFA administrator has removed a requirement."
    MEMBERSHIP_REMOVED = "An administrator or the identity provider has removed the user from a group that needs MFA."
    OTHER_USER = "An MFA administrator has made the account that of another user, whose requirements then apply."


class NotJudged(Enum):
    """Why the model stops following a credential that was never revoked itself."""

    CERTIFIED_AGAIN = "Only its CA's certificate was revoked, and an administrator has signed that key again."
