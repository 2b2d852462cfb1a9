// Sample exports in the formats that password managers write.

import { DOMParser } from "@xmldom/xmldom";
import { strToU8, zipSync } from "fflate";

Object.assign(globalThis, { DOMParser }); // Node.js has no DOMParser

export const bytes = (text: string): Uint8Array => strToU8(text);

export function utf16(text: string, littleEndian: boolean, withBom: boolean): Uint8Array {
  const content = (withBom ? "\uFEFF" : "") + text;
  const view = new DataView(new ArrayBuffer(2 * content.length));
  [...content].forEach((letter, index) => view.setUint16(2 * index, letter.charCodeAt(0), littleEndian));
  return new Uint8Array(view.buffer);
}

export const BITWARDEN = {
  encrypted: false,
  folders: [{ id: "f1", name: "Home/Network" }],
  items: [
    {
      id: "i1",
      organizationId: null,
      folderId: "f1",
      type: 1,
      reprompt: 0,
      name: "Router",
      notes: "in the hall",
      favorite: false,
      fields: [
        { name: "PIN", value: "1234", type: 1, linkedId: null },
        { name: "serial", value: null, type: 0, linkedId: null },
      ],
      login: {
        fido2Credentials: [],
        uris: [
          { match: null, uri: "https://192.168.0.1" },
          { match: null, uri: "https://router.home.lan" },
        ],
        username: "admin",
        password: "pass,word",
        totp: "JBSWY3DPEHPK3PXP",
      },
      collectionIds: null,
    },
    {
      id: "i2",
      folderId: null,
      type: 3,
      name: "Bank card",
      notes: null,
      card: { cardholderName: "Ann", brand: "Visa", number: "4111", expMonth: "5", expYear: "2030", code: null },
      collectionIds: null,
    },
  ],
};

const stringElement = (key: string, value: string, secret = false): string =>
  `<String><Key>${key}</Key><Value${secret ? ' ProtectInMemory="True"' : ""}>${value}</Value></String>`;

export const KEEPASS = `<?xml version="1.0" encoding="utf-8" standalone="yes"?>
<KeePassFile>
  <Meta><Generator>KeePass</Generator><RecycleBinUUID>YmluYmluYmluYmluYmluYg==</RecycleBinUUID></Meta>
  <Root>
    <Group>
      <UUID>cm9vdHJvb3Ryb290cm9vdA==</UUID><Name>Database</Name>
      <Entry>
        <UUID>ZW50cnllbnRyeWVudHJ5ZQ==</UUID>
        ${stringElement("Notes", "first line&#xD;\nsecond &amp; last")}
        ${stringElement("Password", "&lt;secret&gt;", true)}
        ${stringElement("Title", "NAS")}${stringElement("URL", "")}${stringElement("UserName", "ann")}${stringElement("Serial", "77")}
        ${stringElement("TimeOtp-Secret-Base32", "JBSW Y3DP", true)}${stringElement("TimeOtp-Length", "8")}
        <Binary><Key>key.pem</Key><Value Ref="0" /></Binary>
        <History><Entry>${stringElement("Title", "NAS")}${stringElement("Password", "old", true)}</Entry></History>
      </Entry>
      <Group>
        <UUID>d2Vid2Vid2Vid2Vid2Vidw==</UUID><Name>Web</Name>
        <Entry>${stringElement("Title", "Shop")}${stringElement("Password", "a", true)}${stringElement("otp", "otpauth://totp/x?secret=AA")}</Entry>
      </Group>
      <Group>
        <UUID>YmluYmluYmluYmluYmluYg==</UUID><Name>Recycle Bin</Name>
        <Entry>${stringElement("Title", "Gone")}${stringElement("Password", "b", true)}</Entry>
      </Group>
    </Group>
  </Root>
</KeePassFile>`;

const ONE_PASSWORD = {
  accounts: [
    {
      attrs: { accountName: "Ann", name: "Ann" },
      vaults: [
        {
          attrs: { uuid: "v", desc: "", avatar: "", name: "Private", type: "P" },
          items: [
            {
              uuid: "a",
              favIndex: 0,
              state: "active",
              categoryUuid: "001",
              details: {
                loginFields: [
                  { value: "ann", id: "", name: "user", fieldType: "T", designation: "username" },
                  { value: "secret", id: "", name: "pass", fieldType: "P", designation: "password" },
                ],
                notesPlain: "ask Bob",
                sections: [
                  {
                    title: "",
                    name: "add more",
                    fields: [
                      { title: "one-time password", id: "TOTP_1", value: { totp: "otpauth://totp/x?secret=AA" } },
                      { title: "expires", id: "e", value: { monthYear: 203012 } },
                      { title: "born", id: "b", value: { date: 86400 } },
                      { title: "mail", id: "m", value: { email: { email_address: "a@b.c", provider: null } } },
                      { title: "empty", id: "n", value: { concealed: "" } },
                    ],
                  },
                ],
                passwordHistory: [{ value: "older", time: 1 }],
              },
              overview: {
                subtitle: "",
                title: "Shop",
                url: "https://shop",
                urls: [{ label: "", url: "https://shop" }],
              },
            },
            { uuid: "b", trashed: true, details: {}, overview: { title: "Gone" } },
          ],
        },
      ],
    },
  ],
};

export const onePux = (): Uint8Array =>
  zipSync({
    "export.attributes": strToU8('{"version":3}'),
    "export.data": strToU8(JSON.stringify(ONE_PASSWORD)),
    "files/abc__photo.png": new Uint8Array(3),
  });
