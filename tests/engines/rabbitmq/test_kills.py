"""Kills Caveau while it creates many users. After a restart, no orphaned users may remain in RabbitMQ."""

import os
import time

import pytest
from caveau.tests.support.killing import Caveau, kill_during_requests, revoke_all_leases

pytestmark = pytest.mark.long  # the database and LDAP kill tests cover the shared code in every run

USER_COUNT = int(os.environ.get("CAVEAU_KILLED_USERS", "200"))
"""The number of users to request concurrently."""


def test_no_user_is_left(rabbitmq, tmp_path):
    caveau, before = Caveau(tmp_path), rabbitmq.users()
    rabbitmq.create_admin("admin-killed")
    with caveau.run():
        caveau("POST", "sys/mounts/rabbitmq", type="rabbitmq")
        settings = {"connection_uri": rabbitmq.uri, "username": "admin-killed", "password": "first"}
        caveau("POST", "rabbitmq/config/connection", **settings)
        caveau("POST", "rabbitmq/roles/web", vhosts='{"/": {"read": ".*"}}')
        began = time.monotonic()
        responses = kill_during_requests(caveau, "rabbitmq/creds/web", USER_COUNT)
        killed = time.monotonic()
    created = len(rabbitmq.users()) - len(before)
    assert created > len(responses)  # otherwise the kill interrupted nothing
    with caveau.run():
        started = time.monotonic()
        unfinished = len(caveau.list_keys("sys/intents"))
        lost = revoke_all_leases(caveau, "rabbitmq/creds/web", responses)
        ended = time.monotonic()
    print(
        f"\n{USER_COUNT} requested, {len(responses)} answered in {killed - began:.1f} s, {created} users; after the "
        "start"
        f" {unfinished} unfinished and {lost} lost answers, all removed in {ended - started:.1f} s"
    )
    assert rabbitmq.users() == before
