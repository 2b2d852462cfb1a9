import { expect, test } from "vitest";
import { rolePolicy } from "../../src/guides/role-access-api";

test("a mount's path cannot add a rule to the policy", () => {
  const path = 'db" { capabilities = ["sudo"] }\npath "sys/creds/shop';
  const [before, after] = rolePolicy({ path, capability: "read" }).split(JSON.stringify(path));
  expect([before, after?.replace(/\s+/g, " ").trim()]).toEqual(["path ", '{ capabilities = ["read"] }']);
});

test.each(["+/creds/shop", "db*/creds/shop", "{{identity.entity.name}}/creds/shop"])("%s is rejected", (path) => {
  expect(() => rolePolicy({ path, capability: "read" })).toThrow("cannot name");
});
