// For each product's export, every entry is imported with its exact password or reported as skipped.

import { zipSync } from "fflate";
import { expect, test } from "vitest";
import type { ParsedExport } from "../../src/import/item";
import { parseExportFile } from "../../src/import/parse";
import { type CsvTable, guessColumnKinds } from "../../src/import/table";
import { tableToItems } from "../../src/import/table-items";
import { bytes, utf16 } from "./fixtures";

const parseAsJson = (file: object): ParsedExport => parseExportFile(bytes(JSON.stringify(file))) as ParsedExport;

function fromTable(content: Uint8Array) {
  const table = parseExportFile(content) as CsvTable;
  return tableToItems(table, guessColumnKinds(table));
}

test("imports Enpass JSON with folders and skips the trash", () => {
  const field = (type: string, label: string, value: string, deleted = 0) => ({ type, label, value, deleted });
  const shop = {
    title: "Shop",
    folders: ["f2"],
    note: "hello",
    trashed: 0,
    fields: [
      field("username", "Username", ""),
      field("email", "E-mail", "ann@mail.example"),
      field("password", "Password", ' a"b\\ '),
      field("password", "Security answer", "42"),
      field("url", "Website", "https://shop"),
      field("totp", "One-time code", "AA"),
      field("section", "Additional details", ""),
      field("text", "Old", "gone", 1),
    ],
    attachments: [{ name: "bill.pdf", data: "AA==" }],
  };
  const folders = [
    { uuid: "f1", title: "Home", parent_uuid: "" },
    { uuid: "f2", title: "Web", parent_uuid: "f1" },
  ];
  expect(parseAsJson({ folders, items: [shop, { title: "Gone", trashed: 1, fields: [] }] })).toEqual({
    product: "Enpass",
    items: [
      {
        folders: ["Home", "Web"],
        name: "Shop",
        values: {
          password: ' a"b\\ ',
          url: "https://shop",
          totp: "AA",
          "E-mail": "ann@mail.example",
          "Security answer": "42",
          notes: "hello",
        },
      },
    ],
    skipped: [{ name: "Gone", reason: "Deleted before the export" }],
    skippedParts: [
      { name: "Shop: bill.pdf", reason: "Attachments" },
      { name: "Shop: Old (fields.value)", reason: "Other fields" },
    ],
  });
});

test("reports Bitwarden trash and passkeys as skipped", () => {
  const login = { username: "ann", password: "pw", fido2Credentials: [{}] };
  const result = parseAsJson({
    items: [
      { name: "Shop", login },
      { name: "Gone", login, deletedDate: "2026-01-01" },
    ],
  });
  expect(result.items.map(({ name }) => name)).toEqual(["Shop"]);
  expect(result.skipped).toEqual([{ name: "Gone", reason: "Deleted before the export" }]);
  expect(result.skippedParts).toEqual([{ name: "Shop", reason: "Passkeys" }]);
});

test("imports a Bitwarden archive with attachments", () => {
  const data = bytes(JSON.stringify({ items: [{ name: "Shop", login: { password: "pw" } }] }));
  const result = parseExportFile(zipSync({ "data.json": data, "attachments/i1/bill.pdf": bytes("a") })) as ParsedExport;
  expect(result.items[0]?.values).toEqual({ password: "pw" });
  expect(result.skippedParts).toEqual([{ name: "bill.pdf", reason: "Attachments" }]);
});

test("imports a Proton Pass archive with vaults, cards and custom fields", () => {
  const entry = (name: string, content: object, state = 1) => ({
    state,
    data: {
      metadata: { name, note: "" },
      extraFields: [{ fieldName: "PIN", type: "hidden", data: { content: "1" } }],
      content,
    },
  });
  const login = {
    itemEmail: "ann@mail.example",
    itemUsername: "ann",
    password: "p&w",
    urls: ["https://shop"],
    totpUri: "AA",
  };
  const card = { cardholderName: "Ann", number: "4111", cardType: 0 };
  const list = [entry("Shop", login), entry("Card", card), entry("Gone", login, 2)];
  const data = { version: "1", encrypted: false, vaults: { a: { name: "Personal", items: list } } };
  const result = parseExportFile(zipSync({ "Proton Pass/data.json": bytes(JSON.stringify(data)) })) as ParsedExport;
  expect(result.items).toEqual([
    {
      folders: ["Personal"],
      name: "Shop",
      values: {
        username: "ann",
        password: "p&w",
        url: "https://shop",
        totp: "AA",
        email: "ann@mail.example",
        PIN: "1",
      },
    },
    {
      folders: ["Personal"],
      name: "Card",
      values: { cardholderName: "Ann", number: "4111", cardType: "0", PIN: "1" },
    },
  ]);
  expect(result.skipped).toEqual([{ name: "Gone", reason: "Deleted before the export" }]);
});

test("imports Keeper JSON with folders and custom fields", () => {
  const custom_fields = { "TFC:Keeper": "otpauth://totp/x?secret=AA", "$text:Branch:1": "Main", PIN: "1" };
  const folders = [{ shared_folder: "Team", folder: "Web\\Shops" }];
  const record = {
    title: "Shop",
    login: "ann",
    password: "p\\w",
    login_url: "https://shop",
    notes: "",
    custom_fields,
    folders,
  };
  expect(parseAsJson({ shared_folders: [], records: [record] }).items).toEqual([
    {
      folders: ["Team", "Web", "Shops"],
      name: "Shop",
      values: {
        username: "ann",
        password: "p\\w",
        url: "https://shop",
        totp: "otpauth://totp/x?secret=AA",
        Branch: "Main",
        PIN: "1",
      },
    },
  ]);
});

test("skips the recycle bin in KeePassXC CSV, in any language", () => {
  const head = '"Group","Title","Username","Password","URL","Notes","TOTP","Icon","Last Modified","Created"\n';
  const row = (group: string, title: string) =>
    `"${group}","${title}","ann","a\\b""c"",;","","","","0","2026","2026"\n`;
  const result = fromTable(bytes(head + row("Passwords/Web", "Shop") + row("Passwords/Papierkorb", "Gone")));
  expect(result).toEqual({
    skippedParts: ["Icon", "Last Modified", "Created"].map((name) => ({ name, reason: "Columns" })),
    items: [{ folders: ["Web"], name: "Shop", values: { username: "ann", password: 'a\\b"c",;' } }],
    skipped: [{ name: "Gone", reason: "Deleted before the export" }],
  });
});

test("resolves KeePass password references, or reports them as skipped", () => {
  const entry = (uuid: string, title: string, password: string) =>
    `<Entry><UUID>${btoa(uuid)}</UUID><String><Key>Title</Key><Value>${title}</Value></String>` +
    `<String><Key>Password</Key><Value>${password}</Value></String></Entry>`;
  const referenceTo = (uuid: string) =>
    `{REF:P@I:${[...uuid].map((char) => char.charCodeAt(0).toString(16)).join("")}}`;
  const [a, b, c] = ["a".repeat(16), "b".repeat(16), "c".repeat(16)] as [string, string, string];
  const entries =
    entry(a, "Shop", "secret") + entry(b, "Twin", referenceTo(a)) + entry(c, "Lost", referenceTo("d".repeat(16)));
  const result = parseExportFile(
    bytes(`<KeePassFile><Root><Group>${entries}</Group></Root></KeePassFile>`),
  ) as ParsedExport;
  expect(result.items.map(({ name, values }) => [name, values.password])).toEqual([
    ["Shop", "secret"],
    ["Twin", "secret"],
  ]);
  const reason = "The password refers to an entry that was not found";
  expect(result.skipped).toEqual([{ name: "Lost", reason }]);
  const table = `"Group","Title","Username","Password","URL","Notes"\n"Passwords","Twin","ann","${referenceTo(a)}","",""\n`;
  expect(fromTable(bytes(table))).toEqual({ items: [], skipped: [{ name: "Twin", reason }], skippedParts: [] });
});

test("imports Enpass CSV, where each label precedes its value", () => {
  const text =
    '"Shop","Username","ann","*Password","a,""b","Website","https://shop","Website","https://shop/2","One-time code","AA"\n' +
    '"Router","*Password","secret","*PIN","1","in the hall",,,\n"Memo","only a note"\n';
  expect(fromTable(bytes(text)).items.map(({ name, values }) => [name, values])).toEqual([
    ["Shop", { username: "ann", password: 'a,"b', url: "https://shop", "url 2": "https://shop/2", totp: "AA" }],
    ["Router", { password: "secret", PIN: "1", notes: "in the hall" }],
    ["Memo", { notes: "only a note" }],
  ]);
});

test("imports RoboForm fields beyond the last header column", () => {
  const text =
    "\uFEFFName,Url,MatchUrl,Login,Pwd,Note,Folder,RfFieldsV2\n" +
    'Shop,https://shop,,$DefaultValue$,"p""w",,/Web,"PIN$,,,txt,1,2","Code$,,,pwd,x"\n';
  expect(fromTable(bytes(text)).items[0]).toEqual({
    folders: ["", "Web"],
    name: "Shop",
    values: { password: 'p"w', url: "https://shop", PIN: "1,2", Code: "x" },
  });
});

test("converts NordPass lists to fields", () => {
  const text =
    "name,url,additional_urls,username,password,note,cardholdername,cardnumber,cvc,pin,expirydate,zipcode,folder," +
    "full_name,phone_number,email,address1,address2,city,country,state,type,custom_fields\n" +
    'Shop,https://shop,"[""https://b""]",ann,pw,,,,,,,,Web,,,,,,,,,password,"[{""type"":""text"",""label"":""PIN"",""value"":""1""}]"\n';
  expect(fromTable(bytes(text)).items[0]).toEqual({
    folders: ["Web"],
    name: "Shop",
    values: { username: "ann", password: "pw", url: "https://shop", "url 2": "https://b", PIN: "1" },
  });
});

test("decodes HTML entities in LastPass exports unless the user opts out", () => {
  const text = "url,username,password,totp,extra,name,grouping,fav\nhttp://sn,,a&amp;b&lt;,,note,Memo,Web\\Shops,0\n";
  const table = parseExportFile(bytes(text)) as CsvTable;
  const values = (escaped: boolean) => tableToItems({ ...table, escaped }, guessColumnKinds(table)).items[0]?.values;
  expect(table.escaped).toBe(true);
  expect(values(true)).toEqual({ password: "a&b<", notes: "note" });
  expect(values(false)?.password).toBe("a&amp;b&lt;");
  expect((parseExportFile(bytes("name,username,password\nA,ann,a&amp;b\n")) as CsvTable).escaped).toBe(false);
});

// Each product's CSV header, and passwords that need quoting or escaping.

const HEADERS = {
  Bitwarden: "folder,favorite,type,name,notes,fields,reprompt,login_uri,login_username,login_password,login_totp",
  KeePassXC: "Group,Title,Username,Password,URL,Notes,TOTP,Icon,Last Modified,Created",
  "1Password": "Title,Url,Username,Password,OTPAuth,Favorite,Archived,Tags,Notes",
  LastPass: "url,username,password,totp,extra,name,grouping,fav",
  Dashlane: "username,username2,username3,title,password,note,url,category,otpUrl",
  "Proton Pass": "type,name,url,email,username,password,note,totp,createTime,modifyTime,vault",
  RoboForm: "Name,Url,MatchUrl,Login,Pwd,Note,Folder,RfFieldsV2",
  Chrome: "name,url,username,password,note",
  Firefox: "url,username,password,httpRealm,formActionOrigin,guid,timeCreated,timeLastUsed,timePasswordChanged",
  Apple: "Title,URL,Username,Password,Notes,OTPAuth",
};
const PASSWORDS = [
  "plain",
  'q"u"o"t"e"',
  "c,o;m\tm|a",
  "back\\slash\\",
  " spaces ",
  "#=+-@'",
  '"',
  'ends\\"',
  "ümläut€",
];

const cell = (text: string): string => (/["\t,;|\r\n]|^ | $/.test(text) ? `"${text.replaceAll('"', '""')}"` : text);

function toCsv(header: string, separator = ",", end = "\n"): string {
  const names = header.split(",");
  const rows = PASSWORDS.map((password, index) =>
    names.map((name) => {
      if (/^(login_)?(password|pwd)$/i.test(name)) return password;
      return /^(name|title|url|login_uri)$/i.test(name) ? `site${index}` : /note|extra/i.test(name) ? "two\nlines" : "";
    }),
  );
  return [names, ...rows].map((row) => row.map(cell).join(separator) + end).join("");
}

const VARIANTS: [string, (header: string) => Uint8Array][] = [
  ["as it is", (header) => bytes(toCsv(header))],
  ["with the line ends of Windows", (header) => bytes(toCsv(header, ",", "\r\n"))],
  ["with those of old Macs", (header) => bytes(toCsv(header, ",", "\r"))],
  ["with semicolons", (header) => bytes(toCsv(header, ";"))],
  ["with tabs, in UTF-16", (header) => utf16(toCsv(header, "\t", "\r\n"), true, true)],
  ["with a byte order mark", (header) => bytes(`\uFEFF${toCsv(header)}`)],
  ["with a title and empty lines", (header) => bytes(`My passwords\n\n${toCsv(header, ",", "\n,,,\n\n")}`)],
  ["with Excel's line about the separator", (header) => bytes(`sep=;\r\n${toCsv(header, ";", "\r\n")}`)],
];

test.each(Object.entries(HEADERS))("%s CSV preserves every password, however the file was saved", (_, header) => {
  for (const [variant, save] of VARIANTS) {
    const { items, skipped } = fromTable(save(header));
    expect(
      items.map(({ values }) => values.password),
      variant,
    ).toEqual(PASSWORDS);
    expect(skipped, variant).toEqual([]);
  }
});

test.each(["\n", "\r\n"])("splits Bitwarden's custom fields at %j", (lineBreak) => {
  const text = `folder,name,fields,login_username,login_password\r\n,Shop,"PIN: 1234${lineBreak}Code: a: b",ann,pw\r\n`;
  expect(fromTable(bytes(text)).items[0]?.values).toEqual({
    username: "ann",
    password: "pw",
    PIN: "1234",
    Code: "a: b",
  });
});

test("keeps RoboForm's placeholder as a password from another product", () => {
  const text = "name,url,username,password,note\nShop,https://shop,ann,$DefaultValue$,\n";
  expect(fromTable(bytes(text)).items[0]?.values.password).toBe("$DefaultValue$");
});
