import { expect, test } from "vitest";
import type { AclRule } from "../../src/capabilities";
import { childNames, pathsFromRules } from "../../src/secrets/accessible-paths";
import { KvMount } from "../../src/secrets/kv";

const kv = new KvMount("secret/", true);
const kvV1 = new KvMount("old/", false);

const rule = (path: string, ...capabilities: string[]): AclRule => ({
  path: path.replace("*", ""),
  isPrefix: path.endsWith("*"),
  capabilities,
});

const paths = (rules: AclRule[], mount = kv): string[] => pathsFromRules(rules, mount).map(({ path }) => path);

test("derives accessible paths from the rules of this mount only", () => {
  const rules = [
    rule("secret/data/family/wifi", "read"),
    rule("secret/metadata/family/tv/*", "list"),
    rule("secret/data/kids/sch*", "read"),
    rule("secret/undelete/shop/*", "update"),
    rule("old/garden/*", "read"),
  ];
  expect(paths(rules)).toEqual(["family/wifi", "family/tv/", "kids/"]);
  expect(paths(rules, kvV1)).toEqual(["garden/"]);
});

test("a rule broader than the mount makes the whole mount accessible", () => {
  expect(paths([rule("*", "read")])).toEqual([""]);
  expect(paths([rule("secret/*", "read")])).toEqual([""]);
  expect(paths([rule("secret", "read")])).toEqual([]);
});

test("a deny rule makes no path accessible", () => {
  expect(paths([rule("secret/data/private/*", "deny")])).toEqual([]);
});

test("creating secrets requires access to the data path, not just the metadata path", () => {
  const rulePaths = pathsFromRules([rule("secret/metadata/a/*", "create"), rule("secret/data/b/*", "create")], kv);
  expect(rulePaths.map(({ mayCreate }) => mayCreate)).toEqual([false, true]);
});

test("a folder lists the next segment of each accessible path under it", () => {
  const targets = ["family/wifi", "family/tv/netflix", "family/tv/", "kids/"];
  expect(childNames("", targets)).toEqual(["family/", "kids/"]);
  expect(childNames("family/", targets)).toEqual(["wifi", "tv/"]);
  expect(childNames("kids/", targets)).toEqual([]);
});
