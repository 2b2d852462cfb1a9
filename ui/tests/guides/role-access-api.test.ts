import { expect, test } from "vitest";
import { rolePolicy } from "../../src/guides/role-access-api";
import { parsePolicyRules } from "../../src/policies/policy-parser";

test("a mount's path cannot add a rule to the policy", () => {
  const path = 'db" { capabilities = ["sudo"] }\npath "sys/creds/shop';
  expect(parsePolicyRules(rolePolicy({ path, capability: "read" }))).toMatchObject([{ path, capabilities: ["read"] }]);
});

test.each(["+/creds/shop", "db*/creds/shop", "{{identity.entity.name}}/creds/shop"])("%s is rejected", (path) => {
  expect(() => rolePolicy({ path, capability: "read" })).toThrow("cannot name");
});
