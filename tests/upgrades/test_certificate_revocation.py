"""Earlier releases and the current commit use one store in turn, and no revoked certificate becomes valid."""

import contextlib
from dataclasses import replace

import pytest
from caveau.tests.engines.pki.external_ca import ExternalCa
from caveau.tests.engines.pki.test_revocation_across_issuers import Pki
from caveau.tests.support.api import Api
from caveau.tests.support.peers import CAVEAU, CAVEAU_CONFIG, server_at
from caveau.tests.support.released import V0_3, command


@pytest.mark.slow
def test_revocations_survive_an_upgrade(tmp_path):
    secrets, ids = {}, {}

    @contextlib.contextmanager
    def running(argv):
        with server_at(tmp_path, argv, CAVEAU_CONFIG) as server:
            if not secrets:
                secrets.update(Api(server).write("sys/init", {"secret_shares": 1, "secret_threshold": 1}).body)
            Api(server).write("sys/unseal", {"key": secrets["keys"][0]})
            pki = Pki(Api(replace(server, token=secrets["root_token"])))
            pki.ids = ids
            yield pki

    ca, other, child = ExternalCa(), ExternalCa("Other"), ExternalCa("Child")
    with running(command(V0_3)) as pki:
        pki.api.write("sys/mounts/pki", {"type": "pki"})
        former = pki.add(ca, ca.root(b"former"))
        leaves = [pki.revoke(ca.sign(1, b"former"))]
        renewed = pki.add(ca, ca.root(b"renewed"))
        assert pki.crl(renewed) == set()
        intermediate = pki.add(child, other.sign(9, b"other", ca=child, ca_key_id=b"child"))
        pki.api.write(f"pki/issuer/{ids[intermediate]}/revoke")
    with running(CAVEAU) as pki:
        assert pki.crl(former) == pki.crl(renewed) == {1}
        leaves.append(pki.revoke(ca.sign(2, b"renewed")))
        parent = pki.add(other, other.root(b"other"))
        pki.revoke(ca.sign(3, None))
        twin = pki.revoke(other.sign(3, b"other"))
        assert (pki.crl(renewed), pki.crl(parent)) == ({1, 2, 3}, {3, 9})
    with running(CAVEAU) as pki:
        leaves.append(pki.revoke(ca.sign(4, b"former")))
        assert pki.crl(former) == {1, 2, 3, 4}
        assert all(pki.ocsp_says_revoked(renewed, leaf) for leaf in leaves)
        assert pki.ocsp_says_revoked(parent, intermediate)
        assert pki.ocsp_says_revoked(parent, twin)
    with running(CAVEAU) as pki:
        assert (pki.crl(renewed), pki.crl(parent)) == ({1, 2, 3, 4}, {3, 9})
