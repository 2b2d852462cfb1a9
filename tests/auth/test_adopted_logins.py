"""A migrated token with too little login data can be used, but not renewed."""

import pytest
from caveau.common.errors import InvalidRequest, LoginRefused

from .adopted import renew


@pytest.mark.parametrize("kind", ["approle", "aws", "azure", "cert", "gcp", "jwt", "kubernetes", "okta", "userpass"])
async def test_a_token_without_login_data_cannot_be_renewed(server, kind):
    await server.call("update", f"sys/auth/{kind}", {"type": kind})
    with pytest.raises((InvalidRequest, LoginRefused)):
        await renew(server, kind, {}, {})
