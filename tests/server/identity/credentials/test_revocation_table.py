"""Checks each cell of the table "What a revocation leaves" in docs/credentials.md."""

import asyncio
from contextlib import nullcontext
from functools import cache, partial
from pathlib import Path

import asyncpg
import pytest
from caveau.storage.raft.interface import Server
from caveau.tests.engines.database.conftest import PLUGIN
from caveau.tests.engines.database.servers.test_postgresql_revocation import CLOSED
from caveau.tests.server.identity.credentials import test_credentials
from caveau.tests.server.identity.credentials.test_credentials import ENTITY, User, works
from caveau.tests.server.identity.machines.test_routes import redeem, session
from caveau.tests.server.lockdown.test_lockdown import lock_down, restart
from caveau.tests.server.seal.test_migration import static_seal
from caveau.tests.server.snapshots.snapshotting import restore, save
from caveau.tests.server.sys.test_raft import on_raft
from caveau.tests.support.peers import free_port

server = test_credentials.server
SESSIONS = "Open database sessions"
REMOVE_PEER, RESTORE = "operator raft remove-peer", "Restoring a snapshot from before an offboarding"


@pytest.fixture
async def new_server(request, tmp_path):
    server = test_credentials.PasskeyServer(keep_deleted_for=3600)
    needs_raft = "row" in request.fixturenames and request.getfixturevalue("row") in (REMOVE_PEER, RESTORE)
    async with on_raft(server, tmp_path) if needs_raft else nullcontext():
        yield server


@cache
def read_table():
    """Return the cells that are not empty, by row and column."""
    page = (Path(__file__).parents[4] / "docs/credentials.md").read_text()
    lines = page[page.index("| Revocation |") :].partition("\n\n")[0].splitlines()
    columns, _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in lines)
    return {
        revocation.strip("`"): {name: cell for name, cell in zip(columns[1:], cells, strict=True) if cell}
        for revocations, *cells in rows
        for revocation in revocations.split(", ")
    }


class Holder(User):
    lease_prefix = "ssh"

    async def certificate(self):
        await self.admin("sys/mounts/pki", type="pki")
        await self.admin("pki/root/generate/internal", common_name="CA", key_type="ec")
        await self.admin("pki/roles/any", allow_any_name=True, key_type="ec", ttl="1h")
        serial = (await self.post("pki/issue/any", common_name="nas"))["serial_number"]

        async def use():
            return not (await self.server.call("read", f"pki/cert/{serial}")).data["revocation_time"]

        return [use]

    async def known_secret(self):
        await self.admin("sys/mounts/notes", type="kv-v2")
        await self.admin("notes/data/bank", data={"pin": "1234"})
        known = (await self.server.call("read", "notes/data/bank", token=self.session)).data["metadata"]

        async def use():
            return (await self.server.call("read", "notes/data/bank")).data["metadata"] == known

        return [use]


class Machine(Holder):
    async def add(self):
        body = {"name": self.name, "policies": ["all"], "address": "https://caveau.example"}
        self.credential = await redeem(self.server, await self.server.call("update", "identity/machine", body))
        await self.admin(f"auth/approle/role/{self.name}", token_policies=["all"])
        self.session = await session(self.server, self.credential)
        return self

    async def log_in_for_batch_token(self):
        await self.admin(f"auth/approle/role/{self.name}", token_type="batch")
        return await session(self.server, self.credential)


def request(holder, path, **data):
    return holder.server.call("update", path, data)


async def rekey(holder):
    started = await request(holder, "sys/rotate/root/init", secret_shares=1, secret_threshold=1)
    return await request(holder, "sys/rotate/root/update", key=holder.server.keys[0], nonce=started.data["nonce"])


async def new_seal_key(holder):
    await restart(holder.server, static_seal("a"), migrate=True)
    await restart(holder.server, static_seal("b", previous_key_id="a", previous_key="61" * 32))
    return await holder.server.call("read", "sys/seal-backend-status")


async def lockdown(holder):
    await lock_down(holder.server)
    return await holder.server.call("read", "sys/lockdown")


async def remove_grant(holder):
    await holder.admin("sys/mounts/shared", type="kv-v2")
    await request(holder, path := f"sys/grants/entity/id/{holder.id}", grants={"shared/": "reader"})
    return await holder.server.call("patch", path, {"grants": {"shared/": None}})


async def remove_peer(holder):
    await holder.server.core.raft.engine.add(Server("lost", f"127.0.0.1:{await asyncio.to_thread(free_port)}"))
    return await request(holder, "sys/storage/raft/remove-peer", server_id="lost")


async def offboard_and_restore(holder):
    snapshot = await save(holder.server)
    await ROWS["user offboard"](holder)
    await holder.server.reap()
    await restore(holder.server, snapshot)
    return await holder.server.call("read", "sys/seal-status")


COLUMNS = {  # how to make each thing, and the words that report it
    "Child tokens": (Holder.token, "child tokens"),
    "Orphan tokens": (Holder.orphan_token, "orphan tokens"),
    "Batch tokens from a login": (Holder.batch_token, "batch tokens"),
    "Secret IDs": (Holder.secret_id, "secret IDs"),
    "Unused join codes": (Holder.join_code, "join codes"),
    "Raft join tokens": (Holder.raft_join_token, "join tokens"),
    "Invitations": (Holder.issued_invitation, "invitations"),
    "Webhooks": (Holder.webhook, " webhooks"),
    "Leases": (Holder.lease, " leases"),
    "Certificates": (Holder.certificate, "certificates"),
    "Secrets that were read": (Holder.known_secret, "secrets that"),
}
ROWS = {
    "token revoke": lambda h: request(h, "auth/token/revoke", token=h.session),
    "lease revoke": lambda h: request(h, f"sys/leases/revoke-prefix/{h.lease_prefix}"),
    "Deleting an account": lambda h: h.server.call("delete", "auth/userpass/users/bob"),
    "auth disable": lambda h: h.server.call("delete", "sys/auth/userpass"),
    "user revoke-sessions -all": lambda h: request(h, f"{ENTITY}{h.id}/sessions/revoke", all=True),
    "user reset-password": lambda h: request(h, f"{ENTITY}{h.id}/reset-password", mount="userpass"),
    "user lost-phone": lambda h: request(h, f"{ENTITY}{h.id}/lost-phone"),
    "user offboard": lambda h: request(h, f"{ENTITY}{h.id}/offboard"),
    "machine new-code -revoke": partial(
        request, path="identity/machine/bob/join-code", revoke=True, address="https://a"
    ),
    "machine remove": partial(request, path="identity/machine/bob/remove"),
    "grant remove": remove_grant,
    "Disabling an entity": lambda h: request(h, ENTITY + h.id, disabled=True),
    "Deleting an entity": lambda h: h.server.call("delete", ENTITY + h.id),
    REMOVE_PEER: remove_peer,
    RESTORE: offboard_and_restore,
    "operator rekey": rekey,
    "a new seal key": new_seal_key,
    "operator lockdown": lockdown,
}


async def add_holder(server, row):
    return await (Machine if row.startswith("machine") else Holder)(server, "bob").add()


@pytest.mark.parametrize("row", read_table())
async def test_a_revocation_leaves_what_the_table_says(server, row):
    holder = await add_holder(server, row)
    expected = {column: cell for column, cell in read_table()[row].items() if column != SESSIONS}
    uses = {column: await COLUMNS[column][0](holder) for column in expected}
    response = await ROWS[row](holder)
    await server.reap()
    report, actual = f"{response.data} {response.warnings}", {}
    for column in expected:
        (is_valid,) = {await works(use) for use in uses[column]}
        actual[column] = "ends" if not is_valid else "is reported" if COLUMNS[column][1] in report else "stays"
        if is_valid and row == RESTORE and read_table()["user offboard"][column] == "ends":
            actual[column] = "returns"
    if row in ("Disabling an entity", "auth disable"):
        await request(holder, ENTITY + holder.id, disabled=False)
        for deletion in (await server.call("list", "sys/deletions")).data["keys"] if row == "auth disable" else ():
            await request(holder, f"sys/deletions/{deletion}/restore")
        actual |= {name: "is suspended" for name in actual if actual[name] == "ends" and await works(uses[name][0])}
    assert actual == expected


@pytest.mark.parametrize("row", read_table())
async def test_a_database_session_ends_if_the_table_says_so(server, postgresql, row):
    holder, create = await add_holder(server, row), """CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"""
    holder.lease_prefix = "db"
    await holder.admin("sys/mounts/db", type="database")
    await holder.admin("db/config/pg", plugin_name=PLUGIN, connection_url=postgresql.url("postgres"), allowed_roles="*")
    await holder.admin("db/roles/app", db_name="pg", creation_statements=create)
    user = (await server.call("read", "db/creds/app", token=holder.session)).data
    connection = await asyncpg.connect(postgresql.url("postgres", user["username"], user["password"]))
    response = await ROWS[row](holder)
    await server.reap()
    try:
        await connection.execute("SELECT 1")
        actual = "is reported" if "open sessions" in str(response.data) else "stays"
    except CLOSED:
        actual = "ends"
    connection.terminate()
    await holder.admin("sys/leases/revoke-prefix/db")  # Other tests share the database.
    assert actual == read_table()[row][SESSIONS]


async def test_a_lockdown_revokes_the_lease_of_a_batch_token_without_a_parent_or_entity(server):
    holder = await add_holder(server, "operator lockdown")
    holder.session = await server.token(["all"], type="batch", at="auth/token/create-orphan")
    (earlier,) = await holder.lease()
    await lock_down(server)
    holder.session = await server.token(["all"])
    (later,) = await holder.lease()
    await server.reap()
    assert [await works(earlier), await works(later)] == [False, True]
