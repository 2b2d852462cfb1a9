"""What an administrator sees of users, grants and secrets at one moment."""

APPROVERS = "approvers"  # a group that no operation changes


class Directory:
    """``grants`` maps a holder's ID, a ``KvMount`` and a path to a level. ``secrets`` lists mounts and paths."""

    def __init__(self, client, kv_mounts):
        self.entities = {
            id_: client.root("read", f"identity/entity/id/{id_}").data for id_ in client.listing("identity/entity/id")
        }
        self.groups = {info["name"]: id_ for id_, info in client.listing("identity/group/id").items()}
        self.groups.pop(APPROVERS, None)
        self.two_factor = {id_ for id_, status in client.listing("identity/mfa/status").items() if status["enabled"]}
        self.grants, self.secrets = {}, []
        for mount in kv_mounts:
            if mount.enabled:
                for grant in client.root("read", "sys/grants", path=mount.path).data["grants"]:
                    self.grants[grant["id"], mount, grant["path"].removeprefix(mount.path)] = grant["level"]
                self.secrets += [(mount, path) for path in client.listing(mount.api_path("", "metadata"), "scan")]

    def holders_of(self, entity):
        """Return the IDs of an entity and of all its groups."""
        return [entity, *(self.entities[entity]["group_ids"] or ())] if entity in self.entities else []
