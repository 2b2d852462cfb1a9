"""How the function that migrates an engine's data is looked up."""

import pytest
from caveau.engines.totp import TotpKeys
from caveau.engines.totp_adoption import adopt
from caveau.framework import Engine
from caveau.framework.adoption import NotAdopted, find_adopt_function


class Extended(TotpKeys):
    pass


class Own(Engine):
    pass


def test_an_engine_inherits_the_migration_of_its_base():
    assert find_adopt_function(Extended) is adopt


def test_an_engine_without_a_migration_raises_not_adopted():
    with pytest.raises(NotAdopted):
        find_adopt_function(Own)
