"""Tracks which static role or library set owns each account, so that no two of them rotate the same password.

    managed/<name>          the owner: ``static-role/NAME`` or ``library/NAME``
    managed/<name>/entry    DN of the account in the directory; empty until the directory could be reached
    entries/<dn>            name of the account with this DN

Different names can refer to the same account, for example because directories ignore some spaces, so accounts are also
identified by their DN.
"""

from urllib.parse import quote

from ...common.errors import InvalidRequest
from ...framework.storage import ReadView, View


def _key_segment(name: str) -> str:
    """Return a username or DN as a storage key segment: lowercased and URL-quoted."""
    return quote(name.lower(), safe="@")


async def check_unclaimed(view: ReadView, username: str, dn: str, owner: str) -> None:
    """Raise InvalidRequest if the account has an owner other than ``owner``, or is managed under another name."""
    name, name_for_dn = _key_segment(username), await view.get(f"entries/{_key_segment(dn)}")
    for candidate in {name, name_for_dn.decode() if name_for_dn else name}:
        raw = await view.get(f"managed/{candidate}")
        if raw is not None and (candidate, raw.decode()) != (name, owner):
            raise InvalidRequest(f'"{username}" is already managed by the secrets engine: see {raw.decode()}')


def claim(view: View, username: str, owner: str) -> None:
    """Record ``owner`` (``static-role/NAME`` or ``library/NAME``) as the owner of an account."""
    view.put(f"managed/{_key_segment(username)}", owner.encode())


def claim_dn(view: View, username: str, dn: str) -> None:
    """Record the DN of an account, or that it is unknown. This has an effect only while the account has an owner."""
    view.put(f"managed/{_key_segment(username)}/entry", dn.encode())
    if dn:
        view.put(f"entries/{_key_segment(dn)}", _key_segment(username).encode())


async def is_dn_unknown(view: ReadView, username: str) -> bool:
    return await view.get(f"managed/{_key_segment(username)}/entry") == b""


async def release(view: View, username: str) -> None:
    """Delete the records of an account's owner and DN, so that another role or set can manage it."""
    name = f"managed/{_key_segment(username)}"
    view.delete(name)
    if dn := await view.get(f"{name}/entry"):  # accounts that were added by earlier versions have none
        view.delete(f"entries/{_key_segment(dn.decode())}")
    view.delete(f"{name}/entry")
