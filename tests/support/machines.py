"""Machines and their join codes, on a server that runs in its own process."""


def add(api, name, token=None, **fields):
    api.call("POST", "sys/auth/approle", {"type": "approle"})
    return api.write("identity/machine", {"name": name, **fields}, token).data


def unwrap(api, code):
    return api.call("POST", "sys/wrapping/unwrap", token=code["wrapping_token"])


def log_in(api, credential):
    return api.write("auth/approle/login", credential.data, "").auth["client_token"]
