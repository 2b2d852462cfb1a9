"""A credential that still works has a lease or is named in a problem, however it was ended.

``CAVEAU_SEED`` sets the first seed of the long search.
"""

import os

import pytest
from caveau.tests.support import released
from caveau.tests.support.peers import CAVEAU, caveau_server_sealed

from .failovers import Failovers, two_nodes
from .services import ldap_service, postgresql_service, redis_service
from .world import World

pytestmark = [pytest.mark.peer, pytest.mark.timing]


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    home = tmp_path_factory.mktemp("ldap")
    with postgresql_service() as postgresql, redis_service() as redis, ldap_service(home) as ldap:
        yield {"postgresql": postgresql, "redis": redis, "ldap": ldap}


def explore(services, seed, rounds, *, has_faults, program=CAVEAU):
    with caveau_server_sealed(program=program) as server:
        world = World(server, services, seed, has_faults=has_faults)
        world.run(rounds)
    return world


def explore_failovers(services, seed, program=CAVEAU):
    with two_nodes(program) as nodes:
        failovers = Failovers(nodes, services, seed)
        failovers.run(4)
    return failovers


def test_a_healthy_run_ends_every_credential_and_raises_no_problem(services):
    assert not explore(services, 0, 1, has_faults=False).violations


def test_no_credential_is_forgotten_while_services_are_down(services):
    world = explore(services, 1, 1, has_faults=True)
    assert not world.violations
    assert world.endings["delete_namespace", True]
    assert world.endings["restore", True]
    assert any(credential.is_moved for credential in world.credentials)


def test_no_password_is_lost_if_its_statement_arrives_after_a_failover(services):
    assert not explore_failovers(services, int(os.environ.get("CAVEAU_SEED", "0"))).violations


@pytest.mark.long
@pytest.mark.parametrize("offset", range(10))
def test_more_sequences(services, offset):
    seed = int(os.environ.get("CAVEAU_SEED", "100")) + offset
    assert not explore(services, seed, 2, has_faults=offset % 5 > 0).violations


@pytest.mark.long
def test_the_search_finds_the_bugs_of_an_earlier_release(services):
    program = released.command(released.V0_8)
    worlds = [explore(services, seed, 2, has_faults=True, program=program) for seed in (1, 2, 3)]
    violations = {kind for world in worlds for kind in world.violations}
    print(*sorted(violations), sep="\n")
    for cause in ("delete_namespace", "restore", "its ID alone", "the role mistyped", "the role locking"):
        assert any(cause in kind for kind in violations), cause


@pytest.mark.long
def test_the_search_finds_moved_entries_and_late_statements_in_an_earlier_release(services):
    program = released.command(released.V0_9)
    worlds = [explore(services, 1, 2, has_faults=True, program=program), explore_failovers(services, 0, program)]
    violations = {kind for world in worlds for kind in world.violations}
    print(*sorted(violations), sep="\n")
    for cause in (
        "its entry was moved",
        "a root user does not work after repeat, arrive",
        "a root user does not work after use, arrive",
        "a static role of postgresql does not work after repeat, arrive",
        "a static role of ldap does not work after repeat, arrive",
    ):
        assert any(cause in kind for kind in violations), cause
