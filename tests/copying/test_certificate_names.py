"""A machine keeps the names of its certificates through a copy or an export."""

import pytest
from caveau.cli.http.client import response_data
from caveau.tests.support.peers import caveau_server

from .test_login_mfa import connect  # noqa: F401

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("how", ["copy", "export"])
def test_the_names_reach_the_new_server(caveau, connect, tmp_path, how):  # noqa: F811
    with caveau_server() as old_server, caveau_server() as new_server:
        old, new = connect(old_server, new_server)
        old.write("sys/auth/approle", {"type": "approle"})
        old.write("sys/mounts/lab", {"type": "pki"})
        old.write("identity/machine", {"name": "nas", "certificates": "wiki.home.arpa", "pki_mount": "lab"})
        if how == "copy":
            result = caveau("operator", "copy", f"-from={old_server.address}")
        else:
            assert caveau("export", f"-address={old_server.address}", str(tmp_path / "files")).code == 0
            result = caveau("apply", str(tmp_path / "files"))
        assert result.code == 0, result.err
        assert response_data(new.read("identity/machine/nas"))["certificates"] == {"wiki.home.arpa": "lab/"}
