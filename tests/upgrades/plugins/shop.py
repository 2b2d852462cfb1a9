"""One plugin of each kind, which imports only the public modules."""

import asyncio
from typing import Annotated

from caveau.auth.sdk import InvalidCredentials, RoleName, StoredRole, StoredRoles, TokenParams
from caveau.engines.database.sdk import DatabaseServer, NoParams, placeholder_values
from caveau.framework import (
    Engine,
    Field,
    InvalidRequest,
    Memo,
    PageParams,
    Params,
    Request,
    Response,
    dataclass,
    existing,
    list_,
    list_response,
    read,
    update,
)
from caveau.server.audit.sdk import Device
from caveau.storage.sdk import child_name, key_range, warn_of_unknown
from caveau.storage.seals.sdk import KmsSeal, Settings

USERS, TAPES = {}, {}


class Name(Params):
    name: Annotated[str, Field("Name of the note.")]


class Note(Name):
    text: Annotated[str, Field("What to keep.")]


class Notes(Engine):
    """Keep notes."""

    decoded = Memo(lambda key, raw: raw.decode())

    @update("note/{name}")
    async def write(self, req: Request, p: Note) -> None:
        """Write a note."""
        req.storage.put(f"note/{p.name}", p.text.encode())
        self.decoded.prime(p.name, p.text.encode(), p.text)

    @read("note/{name}")
    async def show(self, req: Request, p: Name) -> dict:
        """Read a note."""
        return {"text": self.decoded(p.name, existing(await req.storage.get(f"note/{p.name}")))}

    @list_("note")
    async def names(self, req: Request, p: PageParams) -> dict:
        """List the notes."""
        return await list_response(req, "note/", p)


@dataclass(frozen=True, slots=True)
class Badge(StoredRole):
    lost: Annotated[bool, Field("Whether the badge is lost.")] = False


class BadgeParams(RoleName, TokenParams, fields_of=Badge):
    pass


class Badges(StoredRoles[Badge]):
    """Log in with a badge."""

    stored = Badge

    @update("role/{name}", exists="role_exists")
    async def write_role(self, req: Request, p: BadgeParams) -> None:
        """Write a badge."""
        await self.upsert_role(req, p)

    @update("login", auth=False)
    async def login(self, req: Request, p: RoleName) -> Response:
        """Log in."""
        badge = await self.get_role(req.storage, p.name)
        if badge is None:
            raise InvalidCredentials("unknown badge", known=False)
        return Response(auth=badge.settings.auth(req.remote_address, alias_name=p.name, internal={"role": p.name}))

    async def role_for_token(self, storage, auth):
        badge = await super().role_for_token(storage, auth)
        if badge.lost:
            raise InvalidRequest("the badge is lost")
        return badge


class Shelf(DatabaseServer):
    settings = NoParams
    username_template = "user-{{random 20}}"
    max_username_bytes = 12

    def __init__(self, details, files):
        if details.get("plaintext"):
            self.config_error = "plaintext is insecure"

    async def exists(self, username):
        return username in USERS

    async def can_log_in(self, username, secret):
        return USERS.get(username) == secret

    async def create(self, statements, username, credential, expiration):
        await self.set_credential(statements, username, credential)

    async def set_credential(self, statements, username, credential):
        USERS[username] = placeholder_values(username, credential)["password"]

    async def drop(self, statements, username):
        USERS.pop(username, None)

    async def extend(self, statements, username, expiration): ...
    async def verify(self): ...
    async def close(self): ...


class Drawer:
    def __init__(self):
        self.values = {}

    @classmethod
    def from_config(cls, config):
        warn_of_unknown('storage "drawer"', config)
        return cls()

    async def get(self, key):
        return self.values.get(key)

    async def list(self, prefix, after="", limit=0):
        low, high = key_range(prefix, after)
        names = sorted({child_name(prefix, key) for key in self.values if low <= key and (high is None or key < high)})
        return names[: limit or None]

    def commit(self, batch):
        self.values = {key: value for key, value in {**self.values, **batch}.items() if value is not None}
        return asyncio.sleep(0)

    async def open(self): ...
    async def close(self): ...


class Safe(KmsSeal):
    type = "safe"

    @classmethod
    def from_config(cls, config):
        seal = cls()
        seal.key = Settings(cls.type, config).required("key")
        return seal

    def encrypt(self, plaintext):
        return self.key, plaintext[::-1]

    def decrypt(self, key, ciphertext):
        return ciphertext[::-1]


class Tape:
    """An audit device without a base class, like the built-in ``file`` device."""

    def __init__(self, options):
        self.number = options.unsigned_int("number", 0)

    def start_networking(self):
        self.entries = TAPES.setdefault(self.number, [])

    def write(self, entries):
        self.entries += entries

    def close(self): ...


class DerivedTape(Tape, Device):
    pass
