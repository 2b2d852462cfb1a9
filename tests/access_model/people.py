"""Who has which name, according to the operations so far. The server is never asked who has a name now."""

from collections import defaultdict
from dataclasses import dataclass, field


@dataclass(eq=False)
class Alias:
    """After its deletion, ``entity`` is the one that it had last. Names are in lower case."""

    id: str
    mount: object
    name: str
    entity: str
    exists: bool = True
    names: set[str] = field(default_factory=set)  # all that it has had
    entities: set[str] = field(default_factory=set)  # likewise


class People:
    def __init__(self):
        self.aliases, self.known, self.disabled = [], set(), set()
        self.suspended_groups = defaultdict(set)  # by entity: those that it has lost with their auth method
        self.email_holders = defaultdict(list)  # by address, in the order in which they got it
        self._successors, self._last_holders = {}, {}

    def meet(self, entity, mounts):
        """Record an entity that has just been created, with the aliases that were created for it."""
        self.known.add(entity["id"])
        for alias in entity["aliases"] or ():
            if all(each.id != alias["id"] for each in self.aliases):
                self.add_alias(alias["id"], mounts[alias["mount_accessor"]], alias["name"], entity["id"])

    def add_alias(self, id_, mount, name, entity):
        self.aliases.append(alias := Alias(id_, mount, name, entity))
        self.change_alias(alias, name, entity)

    def change_alias(self, alias, name, entity):
        alias.name, alias.entity = name.lower(), entity
        alias.names.add(alias.name)
        alias.entities.add(entity)
        self._last_holders[alias.mount, alias.name] = alias

    def aliases_of(self, entity):
        return [alias for alias in self.aliases if alias.exists and alias.entity == entity]

    def alias_of(self, account):
        alias = self._last_holders.get((account.mount, account.username))
        return alias if alias and alias.exists and alias.name == account.username else None

    def entity_of(self, account):
        """Return the ID of the entity that an account logs in as, or an empty string."""
        return alias.entity if (alias := self.alias_of(account)) else ""

    def owner_of(self, account):
        """Like ``entity_of``, but an account without an alias counts as that of its last alias's user."""
        return alias.entity if (alias := self._last_holders.get((account.mount, account.username))) else ""

    def successor_of(self, entity):
        """Return the ID of the entity into which ``entity`` was merged, or else its own."""
        return self.successor_of(self._successors[entity]) if entity in self._successors else entity

    def set_email(self, entity, address):
        for other, holders in self.email_holders.items():
            if entity in holders and other != address.lower():
                was_first = holders[0] == entity
                holders.remove(entity)
                holders[:0] = [None] * was_first  # Applications still have the first holder's account.
                if not any(holders):
                    holders.clear()
        if address and entity not in self.email_holders[address.lower()]:
            self.email_holders[address.lower()].append(entity)

    def delete(self, entity):
        for alias in self.aliases_of(entity):
            alias.exists = False
        self.set_email(entity, "")

    def merge(self, source, target):
        self._successors[source] = target
        self.suspended_groups[target] |= self.suspended_groups[source]
        for holders in self.email_holders.values():
            if holders[:1] == [source] and target in holders:
                holders.insert(0, holders.pop(holders.index(target)))
        self.set_email(source, "")
        for alias in self.aliases:
            alias.entity = self.successor_of(alias.entity)
            alias.entities = set(map(self.successor_of, alias.entities))
