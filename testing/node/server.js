// A dev server for tests, usable with any test framework. server.d.ts documents its methods. This is a CommonJS module,
// because Jest loads no other without an experimental flag.

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { existsSync, mkdtempSync, readFileSync, rmSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { setTimeout } = require("node:timers/promises");
const { command } = require("./environment.js");

// The server does not compare a request that the fixture has composed with what Vault accepts.
const COMPOSED = { "X-Caveau-Composed": "true" };
const EXEMPT_FROM_FAULTS = { ...COMPOSED, "X-Caveau-Seed": "true" };
const MAX_REDIRECTS = 5;
const WARNING_NAME = "VaultWouldRejectWarning";

class Server {
  #process;
  #ca;
  #faults = 0;
  log = "";

  static async start(...flags) {
    const server = new Server();
    await server.launch(flags);
    return server;
  }

  // For a fixture that must export the object before it can wait.
  async launch(flags) {
    const directory = mkdtempSync(join(tmpdir(), "caveau-"));
    try {
      await this.#start(join(directory, "server.json"), flags);
    } finally {
      rmSync(directory, { recursive: true });
    }
  }

  async #start(file, flags) {
    const defaultFlags = ["-dev-control", "-dev-listen-address=127.0.0.1:0", "-dev-no-store-token", `-dev-cluster-json=${file}`];
    const env = { CAVEAU_TRY_SETTINGS: "none", ...process.env }; // tests save made-up hosts
    const [name, ...words] = command();
    const child = (this.#process = spawn(name, [...words, "server", "-dev", ...defaultFlags, ...flags], { env }));
    let startError = "";
    child.on("error", (error) => {
      startError = error.code === "ENOENT" ? `the program ${name} is not in the PATH: install Caveau, or set CAVEAU_COMMAND` : error.message;
    });
    child.on("close", () => (startError ||= `the server did not start:\n${this.log}`));
    for (const output of [child.stdout, child.stderr]) output.on("data", (text) => (this.log += text));
    while (!existsSync(file)) {
      if (startError) throw new Error(startError);
      await setTimeout(5);
    }
    const { nodes, root_token, ca_cert_path } = JSON.parse(readFileSync(file));
    this.address = nodes[0].api_address;
    this.addresses = nodes.map((node) => node.api_address);
    this.token = root_token;
    this.environment = { VAULT_ADDR: this.address, VAULT_TOKEN: this.token };
    if (ca_cert_path) {
      this.environment.VAULT_CACERT = ca_cert_path;
      this.#ca = readFileSync(ca_cert_path);
    }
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

  // Node's fetch cannot be given a CA, and tests often mock it.
  async #send(method, path, body, headers = COMPOSED, url = `${this.address}/v1/${path}`, redirects = 0) {
    const content = JSON.stringify(body) ?? "";
    const options = {
      method,
      headers: { "X-Vault-Token": this.token, "Content-Length": Buffer.byteLength(content), ...headers },
      ca: this.#ca,
      agent: false,
    };
    const request = (url.startsWith("https:") ? https : http).request(url, options);
    const [response] = await once(request.end(content), "response").catch((cause) => {
      throw new Error(`${path}: fetch failed: ${cause.message}`, { cause });
    });
    let text = "";
    for await (const piece of response.setEncoding("utf8")) text += piece;
    if (response.statusCode === 307 && response.headers.location && redirects < MAX_REDIRECTS) {
      return this.#send(method, path, body, headers, new URL(response.headers.location, url).href, redirects + 1);
    }
    if (response.statusCode >= 300) throw new Error(`${path}: ${response.statusCode} ${text}`);
    return text ? JSON.parse(text) : null;
  }

  async seed(secrets) {
    const send = (method, path, body) => this.#send(method, path, body, EXEMPT_FROM_FAULTS);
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
  clearRequests = () => this.request("DELETE", "sys/dev/requests");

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
      // A test may have mocked the network.
      const { faults } = await this.request("GET", "sys/dev/fail").catch(() => ({ faults: [] }));
      await this.request("POST", "sys/dev/fail", outer);
      const triggered = faults.at(-1)?.triggered, expected = Array.isArray(fault.status) ? fault.status.length : 1;
      if (triggered < expected) {
        const recent = (await this.requests()).slice(-5).join(", ") || "none";
        const count = triggered ? `only ${triggered} of ${expected} requests` : "no request";
        const message = `${count} triggered the fault for '${fault.path}'. The latest requests were: ${recent}`;
        process.emitWarning(message, "UnusedFaultWarning");
      }
    }
  }

  advance = (seconds) => this.request("POST", "sys/dev/advance", { seconds });
  seal = () => this.#send("POST", "sys/seal", {}, EXEMPT_FROM_FAULTS);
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

  // A test may have mocked the network.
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
    const { client_token: token } = (await this.#send("POST", "auth/token/create", {}, EXEMPT_FROM_FAULTS)).auth;
    await this.#send("POST", "auth/token/revoke", { token }, EXEMPT_FROM_FAULTS);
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

exports.Server = Server;
