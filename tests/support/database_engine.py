"""The database secrets engine on a server that runs in its own process."""


def save_connection(api, plugin, url, **more):
    api.write("sys/mounts/database", {"type": "database"})
    settings = {"plugin_name": f"{plugin}-database-plugin", "connection_url": url, "verify_connection": False}
    return api.call("POST", "database/config/a", settings | more)


def configure(api, plugin, settings, **role):
    api.write("sys/mounts/database", {"type": "database"})
    api.write("database/config/a", {"plugin_name": f"{plugin}-database-plugin", "allowed_roles": "*", **settings})
    api.write("database/roles/app", {"db_name": "a", **role})
    api.policy("app", {"database/creds/app": ["read"]})
    return api.log_in("ann", token_policies=["app"])


def revoke(api, user):
    return api.call("POST", "sys/leases/revoke", {"lease_id": user.body["lease_id"], "sync": True})
