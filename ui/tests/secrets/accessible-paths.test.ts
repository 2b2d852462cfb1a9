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

test("rules for folders and secrets lead there, and those of other mounts do not", () => {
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

test("a rule for more than the mount leads to all of it", () => {
  expect(paths([rule("*", "read")])).toEqual([""]);
  expect(paths([rule("secret/*", "read")])).toEqual([""]);
  expect(paths([rule("secret", "read")])).toEqual([]);
});

test("a rule that denies leads nowhere", () => {
  expect(paths([rule("secret/data/private/*", "deny")])).toEqual([]);
});

test("secrets are created where their data may be, and not where only their notes may be", () => {
  const rulePaths = pathsFromRules([rule("secret/metadata/a/*", "create"), rule("secret/data/b/*", "create")], kv);
  expect(rulePaths.map(({ mayCreate }) => mayCreate)).toEqual([false, true]);
});

test("a folder shows one step of each way below it", () => {
  const targets = ["family/wifi", "family/tv/netflix", "family/tv/", "kids/"];
  expect(childNames("", targets)).toEqual(["family/", "kids/"]);
  expect(childNames("family/", targets)).toEqual(["wifi", "tv/"]);
  expect(childNames("kids/", targets)).toEqual([]);
});
