# What docs/gcp.md does besides the commands that it shows: an imitation is there instead of Google.

imitate_google() {
    python - <<'END' >google.log 2>&1 &
import json, signal
from pathlib import Path
from caveau.tests.auth.google import WEB, google

with google() as cloud:
    cloud.may_impersonate.add(WEB)
    cloud.add_policy("cloudresourcemanager/v3/projects/shop")
    cloud.add_policy("pubsub/v1/projects/shop/topics/orders")
    Path("caveau.json").write_text(cloud.credentials())
    endpoints = cloud.endpoints("cloudresourcemanager", "iam", "iamcredentials", "pubsub")
    Path("config.json").write_text(json.dumps({"credentials": cloud.credentials(), "custom_endpoint": endpoints}))
    signal.pause()
END
    until [ -s config.json ]; do sleep 0.1; done
}

use_imitation() {
    caveau write gcp/config @config.json
}
