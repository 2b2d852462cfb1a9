// In every format, a field with a value is either imported or listed. The fields are generated: each place that can hold
// a user's value gets a unique one, and each object of an entry gets a field that no parser knows.

import { zipSync } from "fflate";
import { describe, expect, test } from "vitest";
import type { DotenvFile } from "../../src/import/dotenv";
import type { ParsedExport } from "../../src/import/item";
import { parseExportFile } from "../../src/import/parse";
import { type CsvTable, guessColumnKinds } from "../../src/import/table";
import { tableToItems } from "../../src/import/table-items";
import { bytes } from "./fixtures";

type Result = Omit<ParsedExport, "product">;
/** Returns a unique value, or "" for a field that stays empty in this run. */
type Fill = () => string;
/** Adds an unknown field to an object, if this run chooses it. */
type Extend = <T extends object>(object: T) => T;

const parse = (content: Uint8Array): Result => parseExportFile(content) as ParsedExport;
const parseJson = (file: object): Result => parse(bytes(JSON.stringify(file)));
function parseCsv(...rows: string[][]): Result {
  const text = rows.map((cells) => cells.map((cell) => `"${cell.replaceAll('"', '""')}"`).join()).join("\n");
  const table = parseExportFile(bytes(text)) as CsvTable;
  return tableToItems(table, guessColumnKinds(table));
}
const underHeader = (header: string, v: Fill): Result =>
  parseCsv(
    header.split(","),
    header.split(",").map((name, index) => {
      if (name === "Group") return `Database/${v()}`;
      return /^(name|title|account)$/i.test(name) || (name === "url" && !index) ? "Bank" : v();
    }),
  );

const toXml = (object: object): string =>
  Object.entries(object)
    .flatMap(([tag, content]) => [content].flat().map((each) => [tag, typeof each === "object" ? toXml(each) : each]))
    .map(([tag, text]) => `<${tag}>${text}</${tag}>`)
    .join("");

const STRUCTURED: Record<string, (v: Fill, x: Extend) => Result> = {
  "1Password": (v, x) => {
    const field = (value: object) => x({ title: "Extra", id: "a1", indexAtSource: 0, value });
    const entry = x({
      uuid: "u1",
      favIndex: 0,
      createdAt: 1700000000,
      state: "active",
      categoryUuid: "001",
      overview: x({ title: "Bank", url: v(), urls: [x({ label: "site", url: v(), mode: "default" })], tags: [v()] }),
      details: x({
        loginFields: ["username", "password", "username", "password", undefined].map((designation) =>
          x({ value: v(), id: "", name: "code", fieldType: "T", designation }),
        ),
        password: v(),
        notesPlain: v(),
        passwordHistory: [{ value: v() }],
        passkey: { privateKey: v() },
        sections: [
          x({
            title: "More",
            name: "s1",
            fields: [
              field({ concealed: v() }),
              field({ totp: v() }),
              field({ string: v(), url: v() }),
              field({ address: x({ street: v(), city: v(), country: { code: v() } }) }),
              field({ sshKey: x({ privateKey: v() }) }),
            ],
          }),
        ],
      }),
    });
    const data = { accounts: [{ vaults: [{ attrs: { name: "Private" }, items: [entry] }] }] };
    return parse(zipSync({ "export.data": bytes(JSON.stringify(data)) }));
  },
  Bitwarden: (v, x) => {
    const entry = x({
      id: "u1",
      type: 1,
      reprompt: 0,
      revisionDate: "2026-01-01",
      name: "Bank",
      notes: v(),
      login: x({ username: v(), password: v(), totp: v(), uris: [x({ match: 0, uri: v() }), { uri: v() }] }),
      card: x({ number: v() }),
      identity: x({ ssn: v() }),
      sshKey: x({ privateKey: v() }),
      bankAccount: { iban: v() },
      fields: [x({ name: "PIN", value: v(), type: 1 }), { name: "PIN", value: v() }, { name: null, value: v() }],
      passwordHistory: [{ password: v() }],
    });
    return parseJson({ encrypted: false, items: [entry] });
  },
  Enpass: (v, x) => {
    const fields = ["username", "password", "password", "url", "totp", "pin", "section"].flatMap((type) =>
      [0, 1].map((deleted) =>
        x({ label: type, type, uid: 7, order: 2, deleted, value: v(), history: [{ value: v() }] }),
      ),
    );
    return parseJson({ items: [x({ uuid: "u1", category: "login", trashed: 0, title: "Bank", note: v(), fields })] });
  },
  Keeper: (v, x) => {
    const custom_fields = x({
      "$text:PIN:1": v(),
      "$text:PIN:2": v(),
      "$name::1": { first: v() },
      "TFC:Keeper": [v()],
    });
    const values = { login: v(), password: v(), login_url: v(), notes: v(), attachments: [{ name: v() }] };
    return parseJson({ records: [x({ uid: 1, $type: "login", title: "Bank", ...values, custom_fields })] });
  },
  "Proton Pass": (v, x) => {
    const fields = () =>
      ["content", "totpUri", "timestamp"].map((key) => x({ fieldName: "PIN", type: "text", data: x({ [key]: v() }) }));
    const content = x({
      ...{ itemUsername: v(), username: v(), itemEmail: v(), password: v(), totpUri: v(), urls: [v(), v()] },
      ...{ cardNumber: v(), codes: [v()], owner: { name: v() }, extraPersonalDetails: fields() },
      extraSections: [x({ sectionName: "More", sectionFields: fields() })],
    });
    const data = x({ type: "login", metadata: x({ name: "Bank", note: v() }), extraFields: fields(), content });
    const entry = x({ itemId: "u1", state: 1, createTime: 1700000000, aliasEmail: v(), files: [v()], data });
    return parseJson({ vaults: { a: { name: "Private", items: [entry] } } });
  },
  KeePass: (v, x) => {
    const keys = ["UserName", "Password", "URL", "Notes", "PIN", "otp", "TimeOtp-Secret-Base32", "TOTP Seed"];
    const Entry = x({
      UUID: "ZW50cnllbnRyeWVudHJ5ZQ==",
      IconID: "0",
      Times: { CreationTime: "2026-01-01" },
      String: [{ Key: "Title", Value: "Bank" }, ...keys.map((Key) => ({ Key, Value: v() }))],
      Tags: v(),
      OverrideURL: v(),
      AutoType: x({ Enabled: "True", DefaultSequence: v() }),
      History: { Entry: { String: { Value: v() } } },
    });
    return parse(bytes(toXml({ KeePassFile: { Root: { Group: { Name: "Bank", Notes: v(), Entry } } } })));
  },
};

const CSV_HEADERS = [
  "folder,favorite,type,name,notes,fields,reprompt,login_uri,login_username,login_password,login_totp",
  "Group,Title,Username,Password,URL,Notes,TOTP,Icon,Last Modified,Created",
  "Account,Login Name,Password,Web Site,Comments",
  "Title,Url,Username,Password,OTPAuth,Favorite,Archived,Tags,Notes",
  "url,username,password,totp,extra,name,grouping,fav",
  "url,username,password,httpRealm,formActionOrigin,guid,timeCreated",
  "type,name,url,email,username,password,note,totp,createTime,vault",
  "username,username2,title,password,note,url,category,otpUrl",
  "name,url,additional_urls,username,password,note,cvc,folder,type,custom_fields",
  "Name,Url,MatchUrl,Login,Pwd,Note,Folder,RfFieldsV2,,",
  "Name,Password,Password,,Notes,Type,User,PIN",
];

const FORMATS: typeof STRUCTURED = {
  ...STRUCTURED,
  ...Object.fromEntries(CSV_HEADERS.map((header) => [`CSV with ${header}`, (v: Fill) => underHeader(header, v)])),
  "Enpass CSV": (v) =>
    parseCsv(["Bank", "Username", v(), "*Password", v(), "", v(), "PIN", v(), v().replace("v", "*v")]),
  "Keeper CSV": (v) => parseCsv([v(), "Bank", v(), v(), "https://bank", v(), v(), "PIN", v(), "", v()]),
  "NordPass fields": (v) => {
    const fields = [{ label: "PIN", value: v() }, v(), ...[v(), v()].filter(Boolean).map((text) => ({ text }))];
    return parseCsv(["name", "password", "custom_fields"], ["Bank", "", JSON.stringify(fields)]);
  },
  ".env": (v) => {
    const lines = [`A=${v()}`, `export B='${v()}'`, `C="${v()}"`, `D=${v().replace(/.+/, "$&$$UNSET")}`];
    const { variables, skippedNames } = parseExportFile(bytes(lines.join("\n")), ".env") as DotenvFile;
    const skippedParts = skippedNames.map((name) => ({ name, reason: "" }));
    return { items: [{ folders: [], name: "", values: variables }], skipped: [], skippedParts };
  },
};

/** Build and parse an export in which only the chosen places have a value. Returns those values too. */
function generate(build: (v: Fill, x: Extend) => Result, isChosen: (place: number) => boolean) {
  const values: string[] = [];
  let places = 0;
  const fill: Fill = () => {
    const place = places++;
    if (!isChosen(place)) return "";
    values.push(`value${place}x`);
    return `value${place}x`;
  };
  const extend: Extend = (object) => {
    const value = fill();
    return value ? { ...object, [`unknown${places}`]: places % 2 ? value : { parts: [value] } } : object;
  };
  const { items, skipped, skippedParts } = build(fill, extend);
  const imported = JSON.stringify(items);
  return {
    places,
    missing: values.filter((value) => !imported.includes(value)),
    listed: [...skipped, ...skippedParts],
  };
}

describe.each(Object.entries(FORMATS))("%s", (_, build) => {
  const { places } = generate(build, () => true);

  test("lists nothing for empty fields and the application's own metadata", () => {
    expect(generate(build, () => false).listed).toEqual([]);
  });

  // Pairs find a field that another one displaces, such as a second password.
  test("imports or lists each field, alone and next to each other field", () => {
    for (let first = 0; first < places; first++) {
      for (let second = first; second < places; second++) {
        const { missing, listed } = generate(build, (place) => place === first || place === second);
        expect(listed.length > 0, `fields ${first} and ${second}: ${JSON.stringify(listed)}`).toBe(missing.length > 0);
      }
    }
  }, 120_000);
});

test("imports a 1Password login's other form fields, and names what it leaves behind", () => {
  const { items, skippedParts } = STRUCTURED["1Password"]!(
    (
      (count) => () =>
        `value${count++}x`
    )(0),
    (object) => object,
  );
  expect(Object.keys(items[0]!.values)).toEqual(expect.arrayContaining(["code", "code 2", "code 3", "password 2"]));
  expect(skippedParts).toEqual([
    { name: "Bank: overview.tags", reason: "Other fields" },
    { name: "Bank", reason: "Password history" },
    { name: "Bank: details.passkey.privateKey", reason: "Other fields" },
    { name: "Bank: Extra (details.sections.fields.value.url)", reason: "Other fields" },
    { name: "Bank: Extra (details.sections.fields.value.address.country.code)", reason: "Other fields" },
  ]);
});

test("names the lines above a CSV header, and the columns that are left behind", () => {
  const { skippedParts } = parseCsv(["Ours"], ["Name", "Password", "", "Type", "Icon"], ["Bank", "a", "b", "c", ""]);
  expect(skippedParts.map(({ name }) => name)).toEqual(["line 1", "Column 3", "Type"]);
});
