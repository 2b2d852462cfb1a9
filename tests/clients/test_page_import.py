"""Importing from password managers in the web UI. ``ui/tests/import`` covers the individual formats."""

import json

import pytest

pytestmark = pytest.mark.slow


def test_import_does_not_overwrite_existing_secrets(page, accessible, tmp_path):
    router = {"username": "admin", "password": "hunter2", "totp": "JBSWY3DPEHPK3PXP"}
    items = [
        {"type": 1, "folderId": "f", "name": "Router", "login": router},
        {"type": 1, "folderId": None, "name": "Mail", "login": {"username": "ann", "password": "a"}},
        {"type": 2, "folderId": None, "name": "Empty"},
    ]
    export = tmp_path / "bitwarden.json"
    export.write_text(json.dumps({"encrypted": False, "folders": [{"id": "f", "name": "Home"}], "items": items}))
    page.run("""
        const body = JSON.stringify({ data: { password: "newer" } });
        await fetch("/v1/secret/data/old/Mail", { method: "POST", headers: { "X-Vault-Token": "root" }, body });
    """)
    page.click("Secrets")
    page.click("Import")
    page.wait_for_text("Choose the exported file")
    accessible()
    page.upload("File", export)
    page.fill("Folder", "old")
    page.wait_for_text("secret/old/Home/Router")
    accessible()
    page.click("Import 2 secrets")
    page.wait_for_text("2 secrets imported")
    page.wait_for_text("The file has 3 entries")
    page.wait_for_text("Empty entries: 1")
    page.wait_for_text("old/Empty")
    page.wait_for_text("Numbered because another secret has the name: 1")
    page.wait_for_text("old/Mail (2)")
    accessible()
    page.click("Import another file")
    page.upload("File", export)
    page.fill("Folder", "old")
    page.click("Import 2 secrets")
    page.wait_for_text("Skipped because they already exist: 2")
    page.run("location.hash = '#/secrets/secret/old/Mail'")
    page.click("Show password")
    page.wait_for_text("newer")
    page.run("location.hash = '#/secrets/secret/old/Home/Router'")
    page.click("Show password")
    page.wait_for_text("hunter2")
    page.click("Copy totp")  # The UI offers the code, not the TOTP key.
    assert "JBSWY3DPEHPK3PXP" not in page.text


def test_truncated_keepass_export_is_rejected(page, tmp_path):
    export = tmp_path / "keepass.xml"  # Browsers parse the part before the damage.
    entry = "<Entry><String><Key>Title</Key><Value>Mail</Value></String></Entry>"
    export.write_text(f"<KeePassFile><Root><Group><Name>Home</Name>{entry}<Entry><Str")
    page.run("location.hash = '#/import'")
    page.upload("File", export)
    page.wait_for_text("not a complete KeePass export")


def test_the_columns_of_any_table_can_be_assigned(page, accessible, tmp_path):
    table = tmp_path / "table.csv"
    table.write_bytes('Dienst;Kennwort\r\nMüller;"geh""eim"\r\n'.encode("utf-16"))
    with page.as_phone():
        page.run("location.hash = '#/import'")
        page.upload("File", table)
        page.wait_for_text("Müller")  # A preview of the columns, shown before anything can be written.
        accessible()
        page.choose("Line 1", within="Header row")
        page.choose("Name", within="Dienst")
        page.choose("Password", within="Kennwort")
        accessible()
        page.wait_for_text("secret/Müller")
        page.click("Import 1 secret")
        page.click("View secrets")
        page.click("Müller")
        page.click("Show password")
        page.wait_for_text('geh"eim')


def test_a_dotenv_file_becomes_one_secret(page, accessible, client, tmp_path):
    (tmp_path / "sops.env").write_text("PASSWORD=ENC[AES256_GCM,data:YQ==,type:str]\n")
    (tmp_path / ".env").write_text("# Photos, videos\nDATA=${HOME}/data\nPASSWORD='a,b$c'\nEMPTY=\n")
    page.run("location.hash = '#/import'")
    page.upload("File", tmp_path / "sops.env")
    page.wait_for_text("| caveau kv import")
    page.upload("File", tmp_path / ".env")
    page.wait_for_text("DATA will not be imported.")
    page.fill("Name", "services/photos")
    accessible()
    page.click("Import 1 secret")
    page.wait_for_text("1 secret imported")
    assert client.read("secret/data/services/photos")["data"]["data"] == {"PASSWORD": "a,b$c", "EMPTY": ""}


def test_cancel_stops_an_import_and_reports_the_result(page, client, tmp_path):
    export = tmp_path / "many.csv"
    export.write_text("name,username,password\n" + "".join(f"site{number},ann,pw\n" for number in range(50)))
    page.run("location.hash = '#/import'")
    page.upload("File", export)
    page.fill("Folder", "cancelled")
    page.run("""
        const [send, released] = [fetch, new Promise((resolve) => (window.release = resolve))];
        window.fetch = (url, init) => url.includes("/data/") ? released.then(() => send(url, init)) : send(url, init);
    """)
    page.click("Import 50 secrets")
    page.click("Cancel")
    page.run("release()")
    page.wait_for_text("4 secrets imported")
    page.wait_for_text("Not imported because you cancelled: 46")
    assert "Delete the file now" not in page.text
    mount = page.run("return document.querySelector('a.button.main').hash").split("/")[2]
    assert len(client.list(f"{mount}/metadata/cancelled")["data"]["keys"]) == 4
