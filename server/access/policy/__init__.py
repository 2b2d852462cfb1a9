"""Policies: `parse` converts text to rules, `acl` evaluates them, and `builtin` has the built-in ones.

`policies` stores them, and compiles the ACLs of tokens. `passwords` has the rules for generated passwords.
"""

from .acl import ACL
from .control import Control, Factor
from .merged_rule import Decision
from .parse import Policy, Rule, parse_policy

__all__ = ["ACL", "Control", "Decision", "Factor", "Policy", "Rule", "parse_policy"]
