"""Password policies: rules for generated passwords.

length = 20
rule "charset" {
  charset   = "abcdefghijklmnopqrstuvwxyz"
  min-chars = 1
}
"""

import secrets

import orjson

from ....common.errors import MultipleErrors, NotFound
from ....common.formats.hcl import Block, HclError, parse
from ....common.records import record_class
from ....framework.storage import ReadView, View

MIN_LENGTH, MAX_LENGTH = 4, 100
_MAX_CHARSET = 4096


@record_class(frozen=True, slots=True)
class Charset:
    """At least ``minimum`` characters of a password are from ``characters``."""

    characters: str
    minimum: int


@record_class(frozen=True, slots=True)
class PasswordPolicy:
    length: int
    rules: tuple[Charset, ...]

    def generate(self) -> str:
        """Generate a random password: the minimum of each rule, filled up from all characters, and shuffled.

        The characters that fill it up are drawn uniformly from the union of all rules.
        """
        characters = [secrets.choice(rule.characters) for rule in self.rules for _ in range(rule.minimum)]
        union = "".join(sorted({c for rule in self.rules for c in rule.characters}))
        characters += [secrets.choice(union) for _ in range(self.length - len(characters))]
        secrets.SystemRandom().shuffle(characters)
        return "".join(characters)

    def allows(self, password: str) -> bool:
        """Return whether ``generate`` could have returned this password."""
        return (
            len(password) == self.length
            and all(any(c in rule.characters for rule in self.rules) for c in password)
            and all(sum(c in rule.characters for c in password) >= rule.minimum for rule in self.rules)
        )


def parse_password_policy(text: str) -> PasswordPolicy:
    """Parse a policy in HCL or JSON. Raises InvalidRequest."""
    try:
        block = parse(text)
        lengths = [item.value for item in block.all("length")]
        rules = tuple(_parse_charset_rule(*rule_block) for rule_block in block.blocks("rule", 1))
    except HclError as error:
        raise MultipleErrors(f"invalid password policy: {error}") from None
    length = lengths[-1] if lengths else 0
    if not isinstance(length, int) or isinstance(length, bool):
        raise MultipleErrors("invalid password policy: length must be a number")
    if not MIN_LENGTH <= length <= MAX_LENGTH:
        raise MultipleErrors(f"passwords must be between {MIN_LENGTH} and {MAX_LENGTH} characters")
    if not rules:
        raise MultipleErrors("invalid password policy: no charset specified")
    needed = sum(rule.minimum for rule in rules)
    if needed > length:
        raise MultipleErrors(
            f"invalid password policy: specified rules require at least {needed} characters but {length} is specified"
        )
    return PasswordPolicy(length, rules)


def _parse_charset_rule(labels: tuple[str, ...], block: Block, line: int) -> Charset:
    """Parse a ``rule "charset"`` block into its distinct characters and the minimum number of them in a password.
    Raises HclError if it is invalid or of another type.
    """
    if labels[0] != "charset":
        raise HclError(f"unrecognized rule type {labels[0]}", line)
    values = {item.key: item.value for item in block.items}
    characters, minimum = values.get("charset"), values.get("min-chars", 0)
    if not isinstance(characters, str) or not characters:
        raise HclError("no charset specified", line)
    if not characters.isprintable():
        raise HclError("non-printable character in charset", line)
    if len(characters) > _MAX_CHARSET:
        raise HclError(f"a charset must have at most {_MAX_CHARSET} characters", line)
    if not isinstance(minimum, int) or isinstance(minimum, bool) or minimum > MAX_LENGTH:
        raise HclError(f"min-chars must be a number from 0 to {MAX_LENGTH}", line)
    return Charset("".join(sorted(set(characters))), max(minimum, 0))


class PasswordPolicies:
    """The password policies of a namespace. ``prefix`` is that of its storage keys."""

    def __init__(self, prefix: str) -> None:
        self._prefix = f"{prefix}sys/password/"
        self._sources = f"{prefix}sys/password-source/"

    async def names(self, view: ReadView) -> list[str]:
        return await view.list(self._prefix)

    async def text(self, view: ReadView, name: str) -> str:
        """Return the original text of a policy. Raises NotFound."""
        raw = await view.get(self._prefix + name)
        if raw is None:
            raise NotFound(MultipleErrors("policy does not exist").args[0])
        text: str = orjson.loads(raw)
        return text

    async def source(self, view: ReadView, name: str) -> str:
        """Return the entropy source named in a policy. It is only stored: Caveau has a single source."""
        return (await view.get(self._sources + name) or b"").decode()

    def put(self, view: View, name: str, text: str, source: str = "") -> None:
        """Validate and store a password policy. An empty ``source`` removes the previously stored source."""
        parse_password_policy(text)
        view.put(self._prefix + name, orjson.dumps(text))
        if source:
            view.put(self._sources + name, source.encode())
        else:
            view.delete(self._sources + name)

    def delete(self, view: View, name: str) -> None:
        view.delete(self._prefix + name)
        view.delete(self._sources + name)

    async def generate(self, view: ReadView, name: str) -> str:
        """Generate a password with a policy. Raises NotFound."""
        return parse_password_policy(await self.text(view, name)).generate()

    async def allows(self, view: ReadView, name: str, password: str) -> bool:
        """Return whether a password follows a policy, or True if there is no such policy."""
        raw = await view.get(self._prefix + name)
        return raw is None or parse_password_policy(orjson.loads(raw)).allows(password)
