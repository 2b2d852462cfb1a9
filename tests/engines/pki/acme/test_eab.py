import pytest
from caveau.common.errors import NotFound


async def test_unused_eab_keys(acme):
    eab = (await acme("update", "issuer/default/acme/new-eab")).data
    assert eab.keys() == {"id", "key", "key_type", "acme_directory", "created_on"}
    assert eab["key"].startswith("vault-eab-0-")
    assert (eab["key_type"], eab["acme_directory"]) == ("hs", "issuer/default/acme/directory")
    listed = (await acme("list", "eab")).data
    assert listed["keys"] == [eab["id"]]
    assert listed["key_info"] == {eab["id"]: {name: eab[name] for name in ("key_type", "acme_directory", "created_on")}}
    assert (await acme("delete", f"eab/{eab['id']}")).status == 204
    assert (await acme("delete", f"eab/{eab['id']}")).warnings
    with pytest.raises(NotFound):
        await acme("list", "eab")
