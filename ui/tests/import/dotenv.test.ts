import { expect, test } from "vitest";
import { parseExportFile } from "../../src/import/parse";
import { bytes } from "./fixtures";

const CIPHERTEXT = "ENC[AES256_GCM,data:YQ==,type:str]";
const MANIFEST = "apiVersion: v1\nkind: Secret\ndata:\n  a: YQ==\n";

test.each(["\n", "\r\n", "\r"])("reads a .env file with the line ending %j", (ending) => {
  const text = ["# a, b", "A=", "export B='1,2'", "C=${HOME}", "D=$C/db", ""].join(ending);
  const expected = { variables: { A: "", B: "1,2" }, skippedNames: ["C", "D"], warnings: [] };
  expect(parseExportFile(bytes(text), "immich.env")).toEqual({ name: "immich", ...expected });
  expect(parseExportFile(bytes(text), "notes.txt")).toEqual({ name: "", ...expected });
});

test.each([
  ["a.env", `A=${CIPHERTEXT}`, /sops decrypt .* dotenv .*kv import/],
  ["a.yaml", `A: ${CIPHERTEXT}`, /sops decrypt .* json .*kv put/],
  ["a.yaml", MANIFEST.replace("YQ==", CIPHERTEXT), /sops decrypt .* json .*kv import/],
  [".env.production", JSON.stringify({ data: CIPHERTEXT, sops: {} }), /sops decrypt .* binary .*kv import/],
  ["a.yaml", `---\n${MANIFEST}`, /kubectl get secret/],
  ["a.json", '{"apiVersion": "v1", "kind": "Secret"}', /kubectl get secret/],
  [".env", "A=1\nA=$HOME", /Line 2: A already has/],
])("rejects %s with %j", (name, text, advice) => {
  expect(() => parseExportFile(bytes(text), name)).toThrow(advice);
});

test("a value or a note can contain a file of another format", () => {
  const value = `\n${MANIFEST}A=${CIPHERTEXT}`;
  expect(parseExportFile(bytes(`A='${value}'`))).toHaveProperty("variables", { A: value });
  expect(parseExportFile(bytes(`name,notes\na,"${value}"`))).toHaveProperty("rows");
});
