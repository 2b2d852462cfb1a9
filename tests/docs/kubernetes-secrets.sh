# What docs/kubernetes-secrets.md does besides the commands that it shows: an API server of the tests is there.

imitate_kubernetes() {
    python - >kubernetes.log 2>&1 <<'END' &
import time
from pathlib import Path

from caveau.tests.auth.kubernetes_api import kubernetes_api
from caveau.tests.engines.kubernetes.conftest import CREATOR, populate as furnished

with kubernetes_api() as api:
    everything = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}
    furnished(api).objects.allow(CREATOR, everything)
    Path("ca.crt").write_text(api.ca)
    Path("token").write_text(api.token("caveau", "caveau"))
    Path("address").write_text(api.address)
    time.sleep(600)
END
    until [ -s address ]; do sleep 0.2; done
}
