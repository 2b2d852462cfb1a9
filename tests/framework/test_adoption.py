"""How the function that migrates an engine's data is looked up."""

from __future__ import annotations

import pytest
from caveau.engines.totp import TotpKeys
from caveau.engines.totp_adoption import adopt
from caveau.framework import Engine
from caveau.framework.adoption import NotAdopted, adoption_of


class Extended(TotpKeys):
    pass


class Own(Engine):
    pass


def test_an_engine_takes_over_data_as_the_one_that_it_extends():
    assert adoption_of(Extended) is adopt


def test_an_engine_may_take_over_nothing():
    with pytest.raises(NotAdopted):
        adoption_of(Own)
