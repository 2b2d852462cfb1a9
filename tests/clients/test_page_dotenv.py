"""Importing and exporting ``.env`` files in the web UI. ``ui/tests/secrets/dotenv.test.ts`` covers the syntax."""

import pytest
from caveau.cli import dotenv
from caveau.tests.support.waiting import until

pytestmark = pytest.mark.slow


def test_a_file_is_imported_into_a_secret_and_exported_again(page, client, accessible, tmp_path):
    client.secrets.kv.v2.create_or_update_secret("dotenv/immich", {"KEPT": "1", "USER": "old"})
    variables = {"USER": "ann", "EMPTY": "", "KEY": 'it\'s "$5"\r\né\\'}
    file = tmp_path / ".env"
    file.write_text(dotenv.render(variables), "utf-16")
    page.run("location.hash = '#/secrets/secret/dotenv/immich'")
    page.click("Edit")
    page.click("Import .env")
    page.fill("Or paste its text", "A=1\nB=pa$sword")
    page.click("Add variables")
    page.wait_for_text("Line 2: $ can only refer to an earlier variable")
    accessible()
    page.fill("Or paste its text", "A=ENC[AES256_GCM,data:YQ==,type:str]")
    page.click("Add variables")
    page.wait_for_text("sops decrypt")
    page.fill("Or paste its text", "EMPTY= # note\nDATA=$HOME")
    page.toggle("Skip variables with a reference such as ${HOME}")
    page.click("Add variables")
    page.wait_for_text("part of the value of EMPTY")
    page.click("Import .env")
    page.upload("File", file)
    page.click("Add variables")
    page.click("Save")
    page.wait_for_text("immich saved.")
    assert client.read("secret/data/dotenv/immich")["data"]["data"] == variables | {"KEPT": "1"}
    page.wait_for_text("Version 2")
    page.set_download_directory(tmp_path)
    page.click("Tools")
    page.click("Export .env")
    exported = tmp_path / "immich.env"
    until(lambda: exported.exists() and exported.stat().st_size)
    assert dotenv.parse(exported.read_text()) == variables | {"KEPT": "1"}
