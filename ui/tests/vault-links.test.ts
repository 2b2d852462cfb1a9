import { expect, test } from "vitest";
import { routeFromVaultUrl } from "../src/vault-links";

test.each([
  ["secrets/secret/kv/shop%2Finvoices/details", "#/secrets/secret/shop/invoices"],
  ["secrets/secret/kv/shop%2Finvoices", "#/secrets/secret/shop/invoices"],
  ["secrets/secret/kv/shop%2Finvoices/details/edit", "#/secrets/secret/shop/invoices"],
  ["secrets/secret/show/shop/invoices", "#/secrets/secret/shop/invoices"],
  ["secrets/team%2Fkv/edit/github.com", "#/secrets/team/kv/github.com"],
  ["secrets/secret/kv/list/shop/", "#/secrets/secret/shop/"],
  ["secrets/secret/kv/list", "#/secrets/secret/"],
  ["secrets-engines/secret/list/100%25/", "#/secrets/secret/100%25/"],
  ["secrets", "#/secrets"],
  ["access/identity/entities", "#/people"],
  ["policies/acl", "#/policies"],
  ["unknown", "#/start"],
  ["secrets/secret/show/100%", "#/start"],
])("maps the Vault UI path %s to a route", (path, hash) => expect(routeFromVaultUrl(`/ui/vault/${path}`)).toBe(hash));

test("does not map other URLs", () => expect(routeFromVaultUrl("/ui/")).toBeNull());
