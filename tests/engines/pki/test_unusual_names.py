"""Common names that are not host names."""


def test_a_role_allows_an_unusual_name_explicitly(api):
    api.write("sys/mounts/pki", {"type": "pki"})
    api.write("pki/root/generate/internal", {"common_name": "CA", "key_type": "ec", "ttl": "48h"})
    names = [".NET client", "ann@example.com@REALM"]
    role = {"key_type": "ec", "ttl": "1h", "enforce_hostnames": False}
    api.write("pki/roles/listed", role | {"allowed_domains": names, "allow_bare_domains": True})
    api.write("pki/roles/all", role | {"allowed_domains": "*", "allow_glob_domains": True})
    for path in ("pki/issue/listed", "pki/issue/all"):
        for name in names:
            api.write(path, {"common_name": name, "exclude_cn_from_sans": True})
        assert api.call("POST", path, {"common_name": ".other"}).ok == path.endswith("all")
