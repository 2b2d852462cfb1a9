"""The registry of the products that experiments can run on."""

from collections.abc import Callable, Mapping
from functools import partial

from .etcd import Etcd
from .program import Environment, Program
from .vault import Vault

PROGRAMS: Mapping[str, Callable[[Environment], Program]] = {
    "caveau": partial(Vault, name="caveau"),
    "etcd": Etcd,
    "openbao": partial(Vault, name="openbao"),
    "vault": partial(Vault, name="vault"),
}
