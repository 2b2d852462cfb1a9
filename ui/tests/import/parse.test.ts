import { zipSync } from "fflate";
import { expect, test } from "vitest";
import type { ImportItem, ParsedExport } from "../../src/import/item";
import { parseExportFile } from "../../src/import/parse";
import { type CsvTable, guessColumnKinds } from "../../src/import/table";
import { tableToItems } from "../../src/import/table-items";
import { BITWARDEN, bytes, KEEPASS, onePux, utf16 } from "./fixtures";

const parseAsExport = (content: Uint8Array): ParsedExport => parseExportFile(content) as ParsedExport;

function fromTable(content: Uint8Array): ImportItem[] {
  const table = parseExportFile(content) as CsvTable;
  return tableToItems(table, guessColumnKinds(table)).items;
}

test("imports Bitwarden JSON with folders, fields, URLs and TOTP keys", () => {
  expect(parseAsExport(bytes(JSON.stringify(BITWARDEN))).items).toEqual([
    {
      folders: ["Home", "Network"],
      name: "Router",
      values: {
        username: "admin",
        password: "pass,word",
        url: "https://192.168.0.1",
        "url 2": "https://router.home.lan",
        totp: "JBSWY3DPEHPK3PXP",
        PIN: "1234",
        notes: "in the hall",
      },
    },
    {
      folders: [""],
      name: "Bank card",
      values: { cardholderName: "Ann", brand: "Visa", number: "4111", expMonth: "5", expYear: "2030" },
    },
  ]);
});

test("imports an organization's collections as folders", () => {
  const [router] = BITWARDEN.items;
  const organization = {
    encrypted: false,
    collections: [{ id: "c1", organizationId: "o", name: "Office", externalId: null }],
    items: [{ ...router, folderId: null, collectionIds: ["c1"] }],
  };
  expect(parseAsExport(bytes(JSON.stringify(organization))).items[0]?.folders).toEqual(["Office"]);
});

test("imports KeePass XML without the history and the recycle bin", () => {
  expect(parseAsExport(bytes(KEEPASS))).toEqual({
    product: "KeePass",
    skippedParts: [
      { name: "NAS: key.pem", reason: "Attachments" },
      { name: "NAS", reason: "Password history" },
    ],
    skipped: [{ name: "Gone", reason: "Deleted before the export" }],
    items: [
      {
        folders: [],
        name: "NAS",
        values: {
          username: "ann",
          password: "<secret>",
          totp: "otpauth://totp/NAS?secret=JBSWY3DP&digits=8",
          Serial: "77",
          notes: "first line\r\nsecond & last",
        },
      },
      { folders: ["Web"], name: "Shop", values: { password: "a", totp: "otpauth://totp/x?secret=AA" } },
    ],
  });
});

test("imports a 1Password archive without the password history", () => {
  expect(parseAsExport(onePux())).toEqual({
    product: "1Password",
    skippedParts: [
      { name: "Shop", reason: "Password history" },
      { name: "photo.png", reason: "Attachments" },
    ],
    skipped: [{ name: "Gone", reason: "Deleted before the export" }],
    items: [
      {
        folders: ["Private"],
        name: "Shop",
        values: {
          username: "ann",
          password: "secret",
          url: "https://shop",
          totp: "otpauth://totp/x?secret=AA",
          expires: "2030-12",
          born: "1970-01-02",
          mail: "a@b.c",
          notes: "ask Bob",
        },
      },
    ],
  });
});

test.each([
  [
    "Bitwarden",
    "folder,favorite,type,name,notes,fields,reprompt,login_uri,login_username,login_password,login_totp\n" +
      'Social,1,login,Shop,hello,"PIN: 1: 2\nserial: 7",0,https://shop,ann,secret,AA\n',
    ["Social"],
    { username: "ann", password: "secret", url: "https://shop", totp: "AA", notes: "hello", PIN: "1: 2", serial: "7" },
  ],
  [
    "KeePassXC",
    '"Group","Title","Username","Password","URL","Notes","TOTP","Icon","Last Modified","Created"\n' +
      '"Root/Social","Shop","ann","sec""ret","","","otpauth://totp/x?secret=AA","0","2026-01-01T00:00:00Z","2026"\n',
    ["Social"],
    { username: "ann", password: 'sec"ret', totp: "otpauth://totp/x?secret=AA" },
  ],
  [
    "1Password",
    "Title,Url,Username,Password,OTPAuth,Favorite,Archived,Tags,Notes\nShop,https://shop,ann,secret,,false,false,home,\n",
    [""],
    { username: "ann", password: "secret", url: "https://shop", Tags: "home" },
  ],
  ["Chrome", "name,url,username,password,note\nShop,https://shop,ann,secret,\n", [""], undefined],
  [
    "Firefox",
    '"url","username","password","httpRealm","formActionOrigin","guid","timeCreated","timeLastUsed","timePasswordChanged"\n' +
      '"https://Shop","ann","secret",,"https://shop","{1}","1","2","3"\n',
    [""],
    { username: "ann", password: "secret", url: "https://Shop" },
  ],
])("recognizes %s CSV", (_, text, folders, values) => {
  const [item] = fromTable(bytes(text));
  expect(item?.name.toLowerCase()).toBe("shop");
  expect(item?.folders).toEqual(folders);
  expect(item?.values).toEqual(values ?? { username: "ann", password: "secret", url: "https://shop" });
});

const GERMAN = 'NAME;Password;Notes\r\nMüller;geheim;"eins\r\nzwei; drei"\r\n\r\n';

test.each([
  ["with a byte order mark", bytes(`\uFEFF${GERMAN}`)],
  ["in UTF-16, as Excel's Unicode text", utf16(GERMAN.replaceAll(";", "\t").replace("\t drei", "; drei"), true, true)],
  ["in UTF-16 with the other order", utf16(GERMAN, false, true)],
  ["with Excel's line about the separator", bytes(`sep=;\r\n${GERMAN}`)],
])("parses CSV %s", (_, content) => {
  expect(fromTable(content)).toEqual([
    { folders: [""], name: "Müller", values: { password: "geheim", notes: "eins\r\nzwei; drei" } },
  ]);
});

test.each([
  [
    "an encrypted Bitwarden export",
    bytes('{"encrypted":true,"passwordProtected":true,"data":"2.x"}'),
    /without a password/,
  ],
  ["a KeePass database", Uint8Array.from([3, 0xd9, 0xa2, 0x9a, 0x67, 0xfb]), /KeePass XML/],
  ["another archive", Uint8Array.from([0x50, 0x4b, 3, 4, 0, 0, 0, 0]), /archive/],
  ["truncated JSON", bytes('{"items": ['), /damaged/],
  ["another JSON file", bytes('{"a": 1}'), /Bitwarden/],
  ["another XML file", bytes("<html></html>"), /KeePass/],
  ["truncated KeePass XML", bytes(KEEPASS.slice(0, -200)), /damaged|complete/],
  ["KeePass's XML with encrypted passwords", bytes(KEEPASS.replace("ProtectInMemory", "Protected")), /encrypted/],
  ["the XML of KeePass 1.x", bytes("<pwlist><pwentry></pwentry></pwlist>"), /CSV File/],
  ["an encrypted Proton Pass export", bytes("-----BEGIN PGP MESSAGE-----\n\nwx4"), /Proton Pass/],
  ["a Dashlane archive", zipSync({ "credentials.csv": bytes("a,b") }), /Dashlane/],
  ["a Dashlane JSON file", bytes('{"AUTHENTIFIANT": []}'), /Dashlane/],
  ["an Excel workbook", zipSync({ "xl/workbook.xml": bytes("<a/>") }), /spreadsheet/],
  [
    "an old 1Password export",
    bytes('{"uuid":"a","title":"Shop"}\n***5642bee8-a5ff-11dc-8314-0800200c9a66***\n'),
    /1PIF/,
  ],
  [
    "a Kaspersky text export",
    bytes("Websites\n\nWebsite name: Shop\nLogin name: \nLogin: ann\nPassword: p\n"),
    /Kaspersky/,
  ],
  ["a file in two encodings", Uint8Array.from([...bytes("name,password\nMüller,"), 0xfc, 10]), /UTF-8/],
  ["UTF-16 without a mark", utf16("name,password\na,b\n", true, false), /Save it again as UTF-8/],
  ["Windows-1252", Uint8Array.from([...GERMAN].map((letter) => letter.charCodeAt(0))), /Save it again as UTF-8/],
  ["plain text", bytes("hello"), /one line per entry/],
  ["an empty file", bytes(""), /one line per entry/],
])("rejects %s with advice on what to export instead", (_, content, message) => {
  expect(() => parseExportFile(content)).toThrow(message);
});
