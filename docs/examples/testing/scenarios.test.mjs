import assert from "node:assert";
import { test } from "node:test";
import { caveau } from "caveau-testing";
import { Server } from "caveau-testing/server";

test("secrets survive a seal", async () => {
  await caveau.seed({ "secret/shop/db": { password: "hunter2" } });
  await caveau.seal();
  await assert.rejects(caveau.request("GET", "secret/data/shop/db"), /503/);
  await caveau.unseal();
  await caveau.request("GET", "secret/data/shop/db");
});

test("a lease ends", async () => {
  await caveau.seed({ "database/creds/shop": { ttl: "1h", data: { username: "shop", password: "hunter2" } } });
  const { lease_id } = await caveau.request("GET", "database/creds/shop");
  await caveau.request("PUT", "sys/leases/renew", { lease_id });
  await caveau.advance(3601);
  await assert.rejects(caveau.request("PUT", "sys/leases/renew", { lease_id }), /400/);
});

test("a write whose response is lost", async () => {
  await caveau.dropping({ path: "secret/*", processed: true }, async () => {
    await assert.rejects(caveau.request("POST", "secret/data/order", { data: { id: "7" } }), /fetch failed/);
  });
  await caveau.request("GET", "secret/data/order");
});

test("a rate limit for writes", async () => {
  await caveau.failing({ status: 429, method: "POST", headers: { "Retry-After": "1" }, body: { errors: ["too many writes"] } }, async () => {
    await caveau.seed({ "secret/order": { id: "7" } });
    await caveau.request("GET", "secret/data/order");
    const response = await fetch(`${caveau.address}/v1/secret/data/order`, { method: "POST" });
    assert.deepEqual([response.status, response.headers.get("Retry-After")], [429, "1"]);
    assert.deepEqual(await response.json(), { errors: ["too many writes"] });
  });
});

test("a read succeeds at the third attempt", async () => {
  await caveau.failing({ status: [500, 429] }, async () => {
    await assert.rejects(caveau.request("GET", "sys/mounts"), /500/);
    await assert.rejects(caveau.request("GET", "sys/mounts"), /429/);
    await caveau.request("GET", "sys/mounts");
  });
});

test("a success between two failures", async () => {
  await caveau.failing({ status: [500, 200, { status: 429, headers: { "Retry-After": "1" } }] }, async () => {
    await assert.rejects(caveau.request("GET", "sys/mounts"), /500/);
    assert.ok((await caveau.request("GET", "sys/mounts")).data["secret/"]);
    const response = await fetch(`${caveau.address}/v1/sys/mounts`);
    assert.deepEqual([response.status, response.headers.get("Retry-After")], [429, "1"]);
  });
});

test("a write uses check-and-set", async () => {
  await caveau.request("GET", "auth/token/lookup-self");
  await caveau.clearRequests();
  await caveau.request("POST", "secret/data/order", { data: { id: "7" }, options: { cas: 0 } });
  const [write] = await caveau.received();
  assert.deepEqual([write.method, write.path, write.status], ["POST", "secret/data/order", 200]);
  assert.deepEqual(write.json.options, { cas: 0 });
});

test("a static role has no lease", async () => {
  await caveau.seed({ "database/static-creds/shop": { lease: false, data: { password: "hunter2" } } });
  assert.equal((await caveau.request("GET", "database/static-creds/shop")).lease_id, "");
});

test("Kubernetes login", async () => {
  const jwt = await caveau.kubernetesAuth("shop", { namespace: "prod", serviceAccount: "web" });
  const { auth } = await caveau.request("POST", "auth/kubernetes/login", { role: "shop", jwt });
  assert.equal(auth.metadata.service_account_name, "web");
});

test("JWT login", async () => {
  const jwt = await caveau.jwtAuth("deploy", { policies: ["deploy"], claims: { repository: "acme/shop" } });
  const { auth } = await caveau.request("POST", "auth/jwt/login", { role: "deploy", jwt });
  assert.deepEqual(auth.policies, ["default", "deploy"]);
});

test("OIDC login", async () => {
  const redirect_uri = "https://shop.test/callback";
  await caveau.oidcAuth("staff", { policies: ["staff"], redirectUris: [redirect_uri] });
  const { data } = await caveau.request("POST", "auth/oidc/oidc/auth_url", { role: "staff", redirect_uri });
  const { search } = new URL((await fetch(data.auth_url, { redirect: "manual" })).headers.get("Location"));
  const { auth } = await caveau.request("GET", `auth/oidc/oidc/callback${search}`);
  assert.deepEqual(auth.policies, ["default", "staff"]);
});

test("secrets survive a failover", async () => {
  const cluster = await Server.start("-dev-three-node");
  await cluster.seed({ "secret/shop/db": { password: "hunter2" } });
  const oldAddress = cluster.address;
  assert.notEqual(await cluster.failover(), oldAddress);
  await cluster.request("GET", "secret/data/shop/db");
  await cluster.close();
});
