"""Base64 with line breaks, as written by the ``base64`` command or saved by an editor on Windows."""

import base64

import pytest
from caveau.common.errors import InvalidRequest
from caveau.framework.formats.base64text import decode, decode_text, decode_unpadded
from caveau.tests.server.harness import Server
from hypothesis import given
from hypothesis import strategies as st

TEMPLATE = '{"name": {{identity.entity.name}}, "groups": {{identity.entity.groups.names}}, "at": {{time.now}}}'
POLICY = 'path "secret/data/application/*" { capabilities = ["create", "read", "update", "list"] }'


@given(st.binary(max_size=200), st.sampled_from(["\n", "\r\n"]))
def test_line_ends_do_not_count(data, end):
    written = base64.encodebytes(data).decode().replace("\n", end)
    assert decode(written) == data
    assert decode_unpadded(written.replace("=", ""), "") == data


@pytest.mark.parametrize("text", ["YQ", "Y Q==", "YQ==YQ==", "Y*==", "é"])
def test_invalid_base64_is_rejected(text):
    with pytest.raises(InvalidRequest, match="illegal base64 data at input byte"):
        decode(text)
    with pytest.raises(InvalidRequest, match=r"^no key$"):
        decode(text, "no key")


def test_padding_where_there_must_be_none():
    with pytest.raises(InvalidRequest, match="padded"):
        decode_unpadded("YQ==", "padded")


def test_text_that_may_be_in_base64():
    assert decode_text(base64.encodebytes(POLICY.encode()).decode()) == POLICY
    for plain in (POLICY, "", "/w=="):  # the last one does not decode to text
        assert decode_text(plain) == plain


@pytest.mark.parametrize(
    ("path", "field", "text"),
    [
        ("identity/oidc/scope/user", "template", TEMPLATE),
        ("identity/oidc/role/app", "template", TEMPLATE),
        ("sys/policies/acl/app", "policy", POLICY),
        ("sys/policies/password/app", "policy", 'length = 20\nrule "charset" { charset = "abcdefghijklmnopqrstuvw" }'),
        ("sys/tools/hash", "input", POLICY),
    ],
)
async def test_endpoints_take_lines(path, field, text):
    server = await Server().start()
    written = base64.encodebytes(text.encode()).decode()
    assert written.count("\n") > 1
    await server.call("update", path, {field: written, "key": "default"})
    if field != "input":
        assert (await server.call("read", path)).data[field] == text
