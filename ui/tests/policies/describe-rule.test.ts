import { expect, test } from "vitest";
import { describeRule } from "../../src/policies/describe-rule";
import { parsePolicyRules } from "../../src/policies/policy-parser";
import { KvMount } from "../../src/secrets/kv";

const kvV2 = new KvMount("home/", true);
const kvV1 = new KvMount("old/", false);
const describePolicy = (text: string): string[] | undefined =>
  parsePolicyRules(text)?.map((rule) => describeRule(rule, [kvV2, kvV1]));

test("each rule has a sentence", () => {
  const text = `
    # path "old/commented" { capabilities = ["read"] }
    path "old/family/*" { capabilities = ["list", "read"] } // }
    path "old/app" {
      capabilities = ["update", "create",]
      allowed_parameters = { "}" = ["a", "b*"]  "*" = [] }
      max_wrapping_ttl = "1h"
    }
    path "old/+/app" { policy = "write" policy = "read" }
    path "old/{{identity.entity.name}}*" { capabilities = ["delete"] }
    path "sys/*" { capabilities = ["read", "sudo"] }
    path "old/safe/*" { capabilities = ["read", "deny"] }
    path "*" { capabilities = [] }`;
  expect(describePolicy(text)).toEqual([
    "May read and list everything below old/family/.",
    "May create and write old/app. Only within the limits of allowed_parameters and max_wrapping_ttl.",
    "May read and list old/+/app. The + stands for any one name.",
    "May delete everything that begins with old/{{identity.entity.name}}. What is in {{ }} depends on who asks.",
    "May read everything below sys/. This includes what needs sudo.",
    "May not use anything below old/safe/.",
    "Allows nothing.",
  ]);
});

test("rules for mounts with versions say what happens to the secrets", () => {
  const text = `
    path "home/data/family/*" { capabilities = ["read", "list"] }
    path "home/metadata/family/*" { capabilities = ["read", "list"] }
    path "home/detailed-metadata/family/*" { capabilities = ["read", "list"] }
    path "home/metadata/" {
      capabilities = ["list"]
      list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
    }`;
  expect(describePolicy(text)).toEqual([
    "May read everything below home/family/.",
    "May list and see the notes of everything below home/family/.",
    "May list everything below home/family/.",
    "May list the folder home/. Only within the limits of list_scan_response_keys_filter_path.",
  ]);
  expect(describePolicy('path "home/family/*" { capabilities = ["read"] }')).toEqual([
    "Has no effect, because this mount keeps versions. Use home/data/family/* instead.",
  ]);
  expect(describePolicy('path "home/*" { capabilities = ["read"] }')).toEqual(["May read everything below home/."]);
});

test("policies in JSON are read too", () => {
  expect(
    describePolicy('{"path": {"old/a": {"capabilities": ["read"]}, "old/b": {"capabilities": ["list"]}}}'),
  ).toEqual(["May read old/a.", "May list old/b."]);
});

test.each(['path "a" {', 'path "a" { capabilities = ["read" }', "path <<END\na\nEND", 'rule "a" {}', "{} {}"])(
  "nothing is said about what is incomplete or unknown: %s",
  (text) => expect(parsePolicyRules(text)).toBeNull(),
);
