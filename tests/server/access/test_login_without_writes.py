"""Logging in while the storage rejects writes."""

import resource

import pytest
from caveau.tests.support.installation import FILE_STORAGE, Installation

pytestmark = pytest.mark.slow


@pytest.mark.skipif(not hasattr(resource, "prlimit"), reason="only Linux can limit another process")
def test_a_batch_login_works_while_writes_fail(tmp_path):
    with Installation(tmp_path, FILE_STORAGE).running() as api:
        api.log_in("ann", token_type="batch", token_ttl="1m")
        api.write("auth/userpass/users/ann", {"token_ttl": "3h"})
        resource.prlimit(api.server.pid, resource.RLIMIT_FSIZE, (0, 0))
        assert api.accepts(api.write("auth/userpass/login/ann", {"password": "secret"}, "").auth["client_token"])
        assert not api.call("POST", "cubbyhole/app", {"value": "new"}).ok
