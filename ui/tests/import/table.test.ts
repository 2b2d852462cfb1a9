// CSV files as products export them, and as users and spreadsheets re-save them.

import { expect, test } from "vitest";
import { parseExportFile } from "../../src/import/parse";
import { type CsvTable, guessColumnKinds } from "../../src/import/table";
import { tableToItems } from "../../src/import/table-items";
import { bytes } from "./fixtures";

function importCsv(text: string) {
  const table = parseExportFile(bytes(text)) as CsvTable;
  return tableToItems(table, guessColumnKinds(table));
}

const passwords = (text: string) => importCsv(text).items.map(({ name, values }) => [name, values.password]);

test("accepts different line endings, including inside cells", () => {
  const text =
    "name,url,username,password,note\r\nMail,https://a,ann,pw1,\n" +
    'Shop,https://b,ann,"p""w,2","one\r\ntwo\nthree"\rBank,https://c,ann,pw3,\r\n\n';
  expect(passwords(text)).toEqual([
    ["Mail", "pw1"],
    ["Shop", 'p"w,2'],
    ["Bank", "pw3"],
  ]);
  expect(importCsv(text).items[1]?.values.notes).toBe("one\r\ntwo\nthree");
});

const KEEPASS = '"Account","Login Name","Password","Web Site","Comments"\r\n';

test.each([
  ["a backslash", '"a\\\\b"', "a\\b"],
  ["a backslash at the end", '"a\\\\"', "a\\"],
  ["quotation marks", '"x\\"y\\""', 'x"y"'],
  ["both", '"\\\\\\",\\""', '\\","'],
  ["marks that LibreOffice has doubled", '"x""y\\z"', 'x"y\\z'],
])("KeePass 1.x CSV preserves %s", (_, cell, password) => {
  expect(passwords(`${KEEPASS}"Shop","ann",${cell},"https://shop","two\nlines"\r\n"Mail","ann","b","",""\r\n`)).toEqual(
    [
      ["Shop", password],
      ["Mail", "b"],
    ],
  );
});

test.each([
  ["Account,Login Name,Password,Web Site,Comments\r\nShop,ann,a\\\\b,,\r\n"],
  ["Account;Login Name;Password;Web Site;Comments\r\nShop;ann;a\\\\b;;\r\n"],
  ["Passwords,,,,\nLogin Name,Account,Password,Web Site,Comments\nann,Shop,a\\\\b,,\n"],
  [`${KEEPASS}"Shop","ann","x\\y\\""""","",""\r\n`],
])("rejects a KeePass export that a spreadsheet application corrupted: %j", (text) => {
  expect(() => parseExportFile(bytes(text))).toThrow(/again/);
});

test("ignores a space that follows every separator", () => {
  expect(passwords('name, username, password\nA, ann, a b\nB, ann,  c\nC, ann, " d"\nD,ann,e\n')).toEqual([
    ["A", "a b"],
    ["B", " c"],
    ["C", " d"],
    ["D", "e"],
  ]);
});

test("preserves backslashes in other CSV files", () => {
  expect(passwords('name,username,password\nA,ann,"a\\\\b"\nB,ann,"c\\"\n')).toEqual([
    ["A", "a\\\\b"],
    ["B", "c\\"],
  ]);
});

test("imports Keeper CSV, which has no header row and ends with custom fields", () => {
  const text =
    "Home\\Web,Shop,ann,pw1,https://shop.example,,\n" +
    ",Mail,ann,pw2,mail.example,a note,Team#edit,API Key,5555,TFC:Keeper,otpauth://totp/x?secret=AA\n";
  expect(importCsv(text).items).toEqual([
    {
      folders: ["Home", "Web"],
      name: "Shop",
      values: { username: "ann", password: "pw1", url: "https://shop.example" },
    },
    {
      folders: [""],
      name: "Mail",
      values: {
        username: "ann",
        password: "pw2",
        url: "mail.example",
        notes: "a note",
        "API Key": "5555",
        totp: "otpauth://totp/x?secret=AA",
      },
    },
  ]);
});

test("imports nothing from an unknown CSV without a header row until its columns are mapped", () => {
  const table = parseExportFile(bytes("Shop;ann;pw1\nMail;ann;pw2\n")) as CsvTable;
  expect(guessColumnKinds(table)).toEqual(["", "", ""]);
  expect(tableToItems(table, ["name", "username", "password"]).items.map(({ values }) => values.password)).toEqual([
    "pw1",
    "pw2",
  ]);
});

test("does not mistake an entry that contains column names for the header row", () => {
  expect((parseExportFile(bytes("Login,ann@mail.example,password\nShop,ann,pw\n")) as CsvTable).headerIndex).toBe(-1);
  expect((parseExportFile(bytes("Shop,ann,pw\nname,username,password\n")) as CsvTable).headerIndex).toBe(-1);
});

test("allows a title and empty lines above the header row", () => {
  expect(passwords("My passwords;;\n;;\n\nName;User;Password\n;;\nShop;ann;a,b\n")).toEqual([["Shop", "a,b"]]);
});

test("skips and reports a line that does not match the header row", () => {
  expect(importCsv("name,username,password,url\nShop,ann,a,b,https://shop\nMail,ann\nBank,ann,pw\n")).toMatchObject({
    items: [{ name: "Bank", values: { password: "pw" } }],
    skipped: [
      { name: "Shop (line 2)", reason: "The line has more cells than the header row" },
      { name: "Mail (line 3)", reason: "The line ends before the password column" },
    ],
  });
});

test("preserves spaces and quotation marks in passwords", () => {
  expect(passwords('name,username,password\nA,ann, a b \nB,ann,a"b"\nC,ann,"  "\n')).toEqual([
    ["A", " a b "],
    ["B", 'a"b"'],
    ["C", "  "],
  ]);
});

test("rejects ambiguous quotation marks and reports the line", () => {
  expect(() => parseExportFile(bytes('name,username,password\nA,ann,pw\nB,ann,"a"b"\n'))).toThrow(/line 3/);
  expect(() => parseExportFile(bytes('name,username,password\nA,ann,"pw\nB,ann,b\n'))).toThrow(/line 2/);
});

test("keeps the entities of a LastPass export that also has a raw &", () => {
  const header = "url,username,password,totp,extra,name,grouping,fav\n";
  expect(passwords(`${header}https://a,ann,a&amp;b,,,Mail,,0\n`)).toEqual([["Mail", "a&b"]]);
  expect(passwords(`${header}https://a,ann,a&amp;b,,,Mail,,0\nhttps://b,ann,c&d,,,Shop,,0\n`)).toEqual([
    ["Mail", "a&amp;b"],
    ["Shop", "c&d"],
  ]);
});

test("separates Bitwarden's URIs", () => {
  const { items } = importCsv(
    'name,login_uri,login_username,login_password\nMail,"https://a/?x=1,2,https://b,c.org",ann,pw\n',
  );
  expect(items[0]?.values).toMatchObject({ url: "https://a/?x=1,2", "url 2": "https://b", "url 3": "c.org" });
});

test("does not take JSON after a comment line for a table", () => {
  const text = `# my export\n${JSON.stringify({ encrypted: false, items: [{ name: "Mail" }] }, null, 2)}`;
  expect(parseExportFile(bytes(text))).toMatchObject({ product: "Bitwarden" });
});
