import { expect, test } from "vitest";
import { canonicalUrl, routeFromVaultUrl } from "../src/vault-links";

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

test.each([
  ["/ui/", "?with=oidc", null],
  ["/ui/vault/auth", "?with=oidc%2F", "/ui/?with=oidc%2F#/start"],
  ["/ui/vault/auth", "?with=oidc&redirect_to=/vault/secrets/kv/show/app", "/ui/?with=oidc#/secrets/kv/app"],
  ["/ui/", "?redirect_to=/ui/vault/policies%3Fnamespace%3Dhome", "/ui/?namespace=home#/policies"],
  ["/ui/", "?redirect_to=%23/secrets/kv/app", "/ui/#/secrets/kv/app"],
  [
    "/ui/vault/auth",
    "?redirect_to=/vault/identity/oidc/provider/default/authorize%3Fclient_id%3Dwiki",
    "/ui/vault/identity/oidc/provider/default/authorize?client_id=wiki",
  ],
  ["/ui/", "?redirect_to=https://other.example/", "/ui/#/start"],
  ["/ui/", "?redirect_to=//other.example/", "/ui/#/start"],
  ["/ui/", "?redirect_to=/vault/../../identity/oidc/provider/x/authorize", "/ui/#/start"],
])("the page %s%s becomes %s", (path, search, url) => {
  expect(canonicalUrl(path, search)).toBe(url);
});
