"""A TTL of less than a second."""

import json


def test_a_fraction_of_a_second_is_not_unlimited(api, cli):
    def lifetimes(ttl):
        for name in ("ttl", "explicit_max_ttl", "period"):
            yield api.write("auth/token/create", {name: ttl}).auth["lease_duration"]
        yield api.log_in("ann", token_ttl=ttl)["lease_duration"]
        api.write("sys/mounts/secret/tune", {"default_lease_ttl": ttl})
        yield api.read("sys/mounts/secret/tune")["default_lease_ttl"]
        renewal = cli("token", "renew", "-format=json", f"-increment={ttl}", api.token("default"))
        yield json.loads(renewal.stdout)["auth"]["lease_duration"]

    assert set(lifetimes("90500ms")) == {90}
    for seconds in lifetimes("500ms"):
        assert seconds == 1
