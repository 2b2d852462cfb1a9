"""After a form's write, the page is current. If the write needs an approval, its result still arrives."""

import json
import re

import pytest
import requests

from .forms import LINES, open_listed, required_values

pytestmark = pytest.mark.slow

_SNAPSHOT = "sys/storage/raft/snapshot"
_NOT_STORED = re.compile(r"Saved\.|just now|in \d+ \w+|\d+ (second|minute|hour)s?( ago)?")
# These pages show the next step or a result in place of the form, which the address does not record.
_HAS_STEPS = ("setup/", "new-authority/", "share")
# The default policy has its own rules for these, and a link does without its entry in the list.
_NEVER_HELD = ("sys/wrapping/", "identity/oidc/provider/default/", "sys/self/links")
_ALL = '["create", "read", "update", "patch", "delete", "list", "scan", "sudo"]'
_WRITES_NEED_APPROVAL = f"""
path "*" {{
  capabilities = {_ALL}
  control_group {{
    factor "adults" {{
      controlled_capabilities = ["create", "update", "patch", "delete"]
      identity {{ group_names = ["adults"] }}
    }}
  }}
}}
path "auth/token/lookup-accessor" {{ capabilities = {_ALL} }}
"""


@pytest.fixture
def reset(ui):
    """A function that undoes everything since the test began, which also runs afterwards."""
    url = f"{ui.api.server.address}/v1/{_SNAPSHOT}"
    # A form may revoke any token that its page lists, so the restore has a spare one.
    tokens = [ui.api.server.token, ui.api.token("root", no_parent=True)]
    snapshot = requests.get(url, headers={"X-Vault-Token": tokens[0]}, timeout=120).content

    def reset():
        token = next(filter(ui.api.accepts, tokens))
        requests.post(url, snapshot, headers={"X-Vault-Token": token}, timeout=120).raise_for_status()

    yield reset
    reset()


def submit(ui, line):
    form = open_listed(ui, line)
    assert ui.probe("submit", form.index, form.edits[:1] or required_values(ui, form, "written")) == []
    return form


def lines_of_page(ui):
    ui.probe("expand")
    ui.page.run(
        "for (const each of document.querySelectorAll('.suggestions')) each.remove()"
    )  # They follow the typing.
    return [line for each in ui.probe("content")[0].splitlines() if (line := _NOT_STORED.sub("", each).strip())]


@pytest.mark.parametrize("line", [line for line in LINES if not line.startswith(_HAS_STEPS)])
def test_after_a_write_the_page_equals_its_reload(ui, reset, line):
    if line.startswith("approve/"):
        administrator = ui.api.read("auth/token/lookup-self", ui.ids["token"])["entity_id"]
        ui.api.write("identity/group/name/adults", {"member_entity_ids": [administrator]})
    submit(ui, line)
    if not ui.page.run("return probe.writes.some(({ path, status }) => status < 300 && !/transit.*crypt/.test(path))"):
        return  # It only searches or computes, leads to an editor, or needs input that this test cannot make up.
    ui.probe("dismiss")
    shown = lines_of_page(ui)
    ui.load(ui.page.run("return location.hash.slice(2)"))
    assert shown == lines_of_page(ui)


def submit_and_approve(ui, line):
    """Return the form and the accessor of its request, or None if the form has sent no write."""
    ui.api.write("sys/policies/acl/admin", {"policy": _WRITES_NEED_APPROVAL})
    ui.api.policy("held", {"sys/control-group/authorize": ["update"]})
    form = submit(ui, line)
    if accessor := ui.probe("approvalAccessor"):
        assert ui.probe("toast") == ""
        ui.api.write("sys/control-group/authorize", {"accessor": accessor}, ui.ids["approver"])
    else:
        writes = [write["path"] for write in ui.page.run("return probe.writes")]
        assert [path for path in writes if not path.startswith(_NEVER_HELD)] == []
    return form, accessor


def texts_in(value):
    if isinstance(value, dict | list):
        return [text for each in (value.values() if isinstance(value, dict) else value) for text in texts_in(each)]
    return value.split() if isinstance(value, str) else []


@pytest.mark.parametrize("line", LINES)
def test_the_result_arrives_through_an_approval(ui, reset, line):
    def responses():
        bodies = [json.loads(text or "{}") for text in ui.page.run("return probe.unwrapped")]
        return [[body.get("data"), body.get("auth")] for body in bodies]

    form, accessor = submit_and_approve(ui, line)
    if not accessor:
        return
    ui.probe("submit", form.index, [])
    assert ui.probe("approvalAccessor") != accessor
    assert responses(), "The form has not repeated the identical request."
    if not texts_in(responses()):
        return

    reset()
    _, accessor = submit_and_approve(ui, line)
    ui.load(f"approve/{accessor}")
    ui.probe("press", "Complete request")
    ui.probe("reveal")
    shown = ui.probe("content")[0]
    assert [text for text in texts_in(responses()) if text not in shown] == []
    assert "Request completed" in shown
