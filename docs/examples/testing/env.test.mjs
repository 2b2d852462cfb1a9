import assert from "node:assert";
import { test } from "node:test";
import "caveau-testing/env";

test("a client finds the server", async () => {
  const headers = { "X-Vault-Token": process.env.VAULT_TOKEN };
  assert.ok((await fetch(`${process.env.VAULT_ADDR}/v1/auth/token/lookup-self`, { headers })).ok);
});
