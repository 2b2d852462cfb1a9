"""``apply`` detects a changed password, whichever name its fingerprint is stored under."""

from caveau.server.apply.plan import fingerprint_values

from .applying import ApplyHarness

USER = "auth/userpass/users/ann"
METHOD = "sys/auth/userpass: {type: userpass}\n"
DECLARED = f"{METHOD}{USER}: {{password: hunter2}}"


async def create_user_by_hand(home: ApplyHarness, password: str) -> None:
    await home.server.call("update", USER, {"password": password})


async def record_under_path(home: ApplyHarness) -> None:
    """Store the fingerprint of the declared password as releases up to 0.10.0 did."""
    values = fingerprint_values({"password": "hunter2"}, {}, ["password"])
    await home.server.call("update", "sys/applied", {"objects": {USER: values}})


async def test_a_deletion_also_removes_the_fingerprint_under_the_path(home: ApplyHarness):
    await home.file("a.yaml", DECLARED).apply()
    await record_under_path(home)
    assert await home.file("a.yaml", f"{METHOD}owns: [auth/userpass/users/]").apply() == [f"delete {USER}"]
    await create_user_by_hand(home, "temporary")
    assert await home.file("a.yaml", DECLARED).plan() == [f"update {USER}: password"]


async def test_a_fingerprint_under_the_path_alone_avoids_a_write_and_then_follows_its_mount(home: ApplyHarness):
    await home.file("a.yaml", METHOD).apply()
    await create_user_by_hand(home, "hunter2")
    await record_under_path(home)
    assert await home.file("a.yaml", DECLARED).apply() == []
    await home.server.call("update", "sys/remount", {"from": "auth/userpass", "to": "auth/people"})
    assert await home.file("a.yaml", DECLARED.replace("auth/userpass", "auth/people")).plan() == []
