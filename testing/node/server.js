// A dev server for tests, usable with any test framework. server.d.ts documents its methods.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

const WARNING_NAME = "VaultWouldRejectWarning";

export class Server {
  #process;
  #faults = 0;
  log = "";

  static async start(...flags) {
    const server = new Server();
    const directory = mkdtempSync(join(tmpdir(), "caveau-"));
    try {
      await server.#start(join(directory, "server.json"), flags);
    } finally {
      rmSync(directory, { recursive: true });
    }
    return server;
  }

  async #start(file, flags) {
    const defaultFlags = ["-dev-control", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token", `-dev-cluster-json=${file}`];
    const env = { CAVEAU_TRY_SETTINGS: "none", ...process.env }; // tests save made-up hosts
    const child = (this.#process = spawn("caveau", ["server", "-dev", ...defaultFlags, ...flags], { env }));
    let startError = "";
    child.on("error", (error) => {
      startError = error.code === "ENOENT" ? "the program caveau is not in the PATH: install it first" : error.message;
    });
    child.on("close", () => (startError ||= `the server did not start:\n${this.log}`));
    for (const output of [child.stdout, child.stderr]) output.on("data", (text) => (this.log += text));
    while (!existsSync(file)) {
      if (startError) throw new Error(startError);
      await setTimeout(5);
    }
    const { nodes, root_token } = JSON.parse(readFileSync(file));
    this.address = nodes[0].api_address;
    this.addresses = nodes.map((node) => node.api_address);
    this.token = root_token;
    this.environment = { VAULT_ADDR: this.address, VAULT_TOKEN: this.token };
    // Do not keep the test process alive. The server exits with it, because its stdin is closed.
    for (const item of [child, child.stdin, child.stdout, child.stderr]) item.unref();
  }

  // Follow the active node, and keep whatever else a test has assigned to `environment`.
  #moveTo(address) {
    if (address !== this.address) this.environment = { ...this.environment, VAULT_ADDR: address };
    this.address = address;
  }

  request(method, path, body) {
    return this.#send(method, path, body, {});
  }

  // The server does not compare a request that the fixture has composed with what Vault accepts.
  async #send(method, path, body, headers = { "X-Caveau-Composed": "true" }) {
    const response = await fetch(`${this.address}/v1/${path}`, {
      method,
      body: JSON.stringify(body),
      headers: { "X-Vault-Token": this.token, ...headers },
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
    return text ? JSON.parse(text) : null;
  }

  async seed(secrets) {
    // The server injects no fault into these requests.
    const send = (method, path, body) => this.#send(method, path, body, { "X-Caveau-Composed": "true", "X-Caveau-Seed": "true" });
    const mounts = (await send("GET", "sys/mounts")).data;
    for (const [key, data] of Object.entries(secrets)) {
      const path = key.replace(/^\/+|\/+$/g, "");
      let mount = Object.keys(mounts).find((item) => path.startsWith(item));
      if (!mount && "data" in data && ("ttl" in data || data.lease === false)) {
        mount = `${path.split("/")[0]}/`;
        mounts[mount] = { type: "dev-seeded" };
        await send("POST", encodeURI(`sys/mounts/${mount.slice(0, -1)}`), mounts[mount]);
      }
      if (!mount) throw new Error(`there is no mount for ${path}: enable it first, or give ttl and data for a lease`);
      if (mounts[mount].type === "dev-seeded") {
        await send("POST", encodeURI(`${mount}seed`), { ...data, path: path.slice(mount.length) });
        continue;
      }
      const versioned = mounts[mount].options?.version === "2";
      if (versioned && path.startsWith(`${mount}data/`)) {
        process.emitWarning(`seed adds data/ automatically. For the API path ${path}, use ${path.replace(`${mount}data/`, mount)}`);
      }
      const name = versioned ? `${mount}data/${path.slice(mount.length)}` : path;
      const encoded = name.split("/").map(encodeURIComponent).join("/");
      await send("POST", encoded, versioned ? { data } : data);
    }
  }

  requests = async () => (await this.request("GET", "sys/dev/requests")).requests;
  received = async () => (await this.request("GET", "sys/dev/received")).received;

  failing = ({ status = 503, path = "*", times, method, body, headers }, work) =>
    this.#faulty({ status, path, times, method, body, headers }, work);
  slow = ({ seconds, path = "*", times, method }, work) => this.#faulty({ delay: seconds, path, times, method }, work);
  dropping = ({ path = "*", times, method, processed }, work) =>
    this.#faulty({ drop: processed ? "response" : "request", path, times, method }, work);

  // Run `work` with a fault injected. Faults can be nested; null tells the server to keep an outer fault unchanged.
  async #faulty(fault, work) {
    const outer = Array(this.#faults).fill(null);
    await this.request("POST", "sys/dev/fail", [...outer, fault]);
    this.#faults += 1;
    try {
      return await work();
    } finally {
      this.#faults -= 1;
      // A test may have mocked fetch.
      const { faults } = await this.request("GET", "sys/dev/fail").catch(() => ({ faults: [] }));
      await this.request("POST", "sys/dev/fail", outer);
      if (faults.at(-1)?.triggered === 0) {
        const recent = (await this.requests()).slice(-5).join(", ") || "none";
        const message = `no request triggered the fault for '${fault.path}'. The latest requests were: ${recent}`;
        process.emitWarning(message, "UnusedFaultWarning");
      }
    }
  }

  advance = (seconds) => this.request("POST", "sys/dev/advance", { seconds });
  seal = () => this.request("POST", "sys/seal", {});
  mark = () => this.request("POST", "sys/dev/mark", {});

  reset = async (testName) => {
    const lines = await this.vaultWarnings();
    await this.request("POST", "sys/dev/reset", {});
    if (lines.length === 0) return;
    const message = [...(typeof testName === "string" ? [`in the test "${testName}":`] : []), ...lines].join("\n");
    if (process.env.CAVEAU_ERROR_ON === WARNING_NAME) throw Object.assign(new Error(message), { name: WARNING_NAME });
    // A strict suite throws on process.emitWarning or console.warn.
    process.stderr.write(`${WARNING_NAME}: ${message}\n`);
  };

  // A test may have mocked fetch.
  vaultWarnings = async () => {
    const response = await this.#send("POST", "sys/dev/vault-warnings", {}).catch(() => null);
    return Array.isArray(response?.warnings) ? response.warnings : [];
  };

  async unseal() {
    await this.request("POST", "sys/dev/unseal", {});
    this.#moveTo((await this.request("GET", "sys/dev/active")).active);
  }

  async failover() {
    this.#moveTo((await this.request("POST", "sys/dev/failover", {})).active);
    return this.address;
  }

  async kubernetesAuth(role, { serviceAccount, ...options } = {}) {
    return (await this.request("POST", "sys/dev/auth/kubernetes", { role, service_account: serviceAccount, ...options })).jwt;
  }

  async jwtAuth(role, options = {}) {
    return (await this.request("POST", "sys/dev/auth/jwt", { role, ...options })).jwt;
  }

  async oidcAuth(role, { redirectUris, ...options } = {}) {
    await this.request("POST", "sys/dev/auth/oidc", { role, redirect_uris: redirectUris, ...options });
  }

  async expiredToken() {
    const { client_token: token } = (await this.request("POST", "auth/token/create", {})).auth;
    await this.request("POST", "auth/token/revoke", { token });
    return token;
  }

  async close() {
    if (this.#process.exitCode !== null) return;
    const closed = once(this.#process, "close");
    this.#process.ref();
    this.#process.stdin.end();
    await closed;
  }
}
