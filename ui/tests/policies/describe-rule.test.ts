import { expect, test } from "vitest";
import { describeRule } from "../../src/policies/describe-rule";
import { parsePolicyRules } from "../../src/policies/policy-parser";
import { KvMount } from "../../src/secrets/kv";

const kvV2 = new KvMount("home/", true);
const kvV1 = new KvMount("old/", false);
const describePolicy = (text: string): string[] | undefined =>
  parsePolicyRules(text)?.map((rule) => describeRule(rule, [kvV2, kvV1]));

test("describes each rule in a sentence", () => {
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
    "Can read and list everything under old/family/.",
    "Can create and update old/app. Restricted by allowed_parameters and max_wrapping_ttl.",
    "Can read and list old/+/app. The + matches any single path segment.",
    "Can delete everything that starts with old/{{identity.entity.name}}. The template in {{ }} is filled in for each caller.",
    "Can read everything under sys/. This includes paths that require sudo.",
    "Denies access to everything under old/safe/.",
    "Allows nothing.",
  ]);
});

test("describes KV v2 rules by their effect on secrets", () => {
  const text = `
    path "home/data/family/*" { capabilities = ["read", "list"] }
    path "home/metadata/family/*" { capabilities = ["read", "list"] }
    path "home/detailed-metadata/family/*" { capabilities = ["read", "list"] }
    path "home/metadata/" {
      capabilities = ["list"]
      list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}"
    }`;
  expect(describePolicy(text)).toEqual([
    "Can read everything under home/family/.",
    "Can list and read the metadata of everything under home/family/.",
    "Can list everything under home/family/.",
    "Can list the folder home/. Restricted by list_scan_response_keys_filter_path.",
  ]);
  expect(describePolicy('path "home/family/*" { capabilities = ["read"] }')).toEqual([
    "Has no effect, because this is a KV version 2 mount. Use home/data/family/* instead.",
  ]);
  expect(describePolicy('path "home/*" { capabilities = ["read"] }')).toEqual(["Can read everything under home/."]);
});

test("parses JSON policies", () => {
  expect(
    describePolicy('{"path": {"old/a": {"capabilities": ["read"]}, "old/b": {"capabilities": ["list"]}}}'),
  ).toEqual(["Can read old/a.", "Can list old/b."]);
});

test.each(['path "a" {', 'path "a" { capabilities = ["read" }', "path <<END\na\nEND", 'rule "a" {}', "{} {}"])(
  "returns null for incomplete or unknown syntax: %s",
  (text) => expect(parsePolicyRules(text)).toBeNull(),
);
