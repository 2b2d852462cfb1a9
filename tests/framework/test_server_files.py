"""Which files of the server a mount may use."""

import pytest
from caveau.common.errors import (
    InvalidRequest,
)
from caveau.framework.server_files import NO_FILES, ServerFiles

PEM = "-----BEGIN CERTIFICATE-----\nMAo=\n-----END CERTIFICATE-----"


@pytest.mark.parametrize(
    ("directory", "path", "allowed"),
    [
        ("/", "/etc/ssl/ca.pem", True),
        ("/", "ca.pem", True),
        ("", "/etc/ssl/ca.pem", False),
        ("", "", False),
        ("/srv/shared", "/srv/shared/ca.pem", True),
        ("/srv/shared/", "/srv/shared//team/ca.pem", True),
        ("/srv/shared", "/srv/shared/../ca.pem", False),
        ("/srv/shared", "/srv/shared/team/../ca.pem", False),
        ("/srv/shared", "/srv/shared-not/ca.pem", False),
        ("/srv/shared", "ca.pem", False),
    ],
)
def test_only_files_below_the_directory_can_be_used(directory, path, allowed):
    files = ServerFiles(directory)
    if allowed:
        assert files.path(path) == path
    else:
        with pytest.raises(PermissionError):
            files.text(path)


def test_a_setting_can_have_the_text_of_a_file(tmp_path):
    for text in (PEM, f"a comment\n{PEM}", ' {"type": "service_account"}'):
        assert NO_FILES.text(text) == text
    assert NO_FILES.certificates(f"a comment\n{PEM}") == PEM
    with pytest.raises(ValueError, match="no certificate"):
        NO_FILES.certificates("-----BEGIN PRIVATE KEY-----")


def test_files_are_read_in_common_encodings(tmp_path):
    files = ServerFiles(str(tmp_path))
    for number, encoding in enumerate(("utf-8-sig", "utf-16")):
        path = tmp_path / str(number)
        path.write_text(f"Größe\n{PEM}", encoding=encoding)
        assert files.text(str(path)) == f"Größe\n{PEM}"
    assert PEM in files.certificates(str(tmp_path / "0"))
    path.write_text(f"Größe\n{PEM}", encoding="latin-1")
    with pytest.raises(OSError, match="save it as UTF-8"):
        files.text(str(path))


def test_a_setting_is_checked_without_reading_its_file():
    NO_FILES.check(PEM)
    ServerFiles("/missing").check("/missing/ca.pem")
    with pytest.raises(PermissionError):
        NO_FILES.check("/missing/ca.pem")


def test_the_error_for_a_url_does_not_reveal_why_a_file_is_unusable(tmp_path):
    files, messages = ServerFiles(str(tmp_path)), set()
    (tmp_path / "ca").write_text(PEM)
    (tmp_path / "invalid").write_text("text")
    files.check_url([f"{tmp_path}/socket"], {"ca": f"{tmp_path}/ca"})
    for name in ("invalid", "missing", "../forbidden"):
        with pytest.raises(InvalidRequest) as error:
            files.check_url([], {"ca": f"{tmp_path}/{name}"})
        messages.add(str(error.value))
    assert len(messages) == 1
