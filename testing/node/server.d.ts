type Secrets = Record<string, Record<string, unknown>>;
type Work<T> = () => T | Promise<T>;
type AuthOptions = { policies?: string[]; claims?: Record<string, unknown>; mount?: string };
/** The requests that a fault affects. `POST` also matches `PUT`. */
type Selection = { path?: string; method?: string | string[]; times?: number };
/** A response. With the status 200 and no `body`, the server handles the request, and adds the `headers`. */
type Step = { status: number; body?: unknown; headers?: Record<string, string | number> };

/** A request as the server has received it. */
export type ReceivedRequest = {
  method: string;
  /** Decoded, and without `/v1/`. */
  path: string;
  query: Record<string, string[]>;
  /** The names are in lower case. */
  headers: Record<string, string>;
  /** The body, or null unless it is JSON of at most 64 KiB. */
  json: any;
  /** Null if there was no response. */
  status: number | null;
};

/** An unsealed server with KV version 2 at `secret/`. It stops when this process exits. */
export class Server {
  /** Start a server. `flags` are added to `caveau server -dev`, such as `-dev-seed=seed.yaml`. */
  static start(...flags: string[]): Promise<Server>;

  /** In a cluster, the node that was active at the start, or after the last `failover` or `unseal`. */
  readonly address: string;
  /** The addresses of all nodes. There are three with the flag `-dev-three-node`. */
  readonly addresses: string[];
  /** A root token. */
  readonly token: string;
  /** `VAULT_ADDR` and `VAULT_TOKEN`, and with `-dev-tls` also `VAULT_CACERT`, for a subprocess that the test starts. */
  environment: Record<string, string>;
  /** What the server has logged. */
  readonly log: string;

  /**
   * Store secrets by their paths: `{"secret/shop/db": {password: "hunter2"}}`. A path without a mount returns `data`,
   * or its next item, with a new lease for each read: `{"database/creds/app": {ttl: "1h", data: {password: "x"}}}`.
   * With `lease: false` instead of `ttl`, reads return no lease. Faults do not affect this method.
   */
  seed(secrets: Secrets): Promise<void>;
  /** Send a request with the root token. Returns the JSON response; throws for an error status. */
  request(method: string, path: string, body?: unknown): Promise<any>;
  /** Requests since the last reset, such as `GET secret/data/shop/db`. */
  requests(): Promise<string[]>;
  /** The latest requests since the last reset, with their details. Those of `seed` are omitted. */
  received(): Promise<ReceivedRequest[]>;
  /** Empty `requests` and `received`, for example after a test's set-up. */
  clearRequests(): Promise<void>;

  /**
   * While `work` runs, fail requests for `path` with `status`, at most `times` times. `path` is the path of a secret as
   * for `seed`, or an API path, and `*` is a wildcard. If no request matches, an `UnusedFaultWarning` is emitted.
   * `body` is sent as JSON, unless it is a string. With a list as `status`, each request gets the next step.
   * `body` and `headers` then apply to each step that has none of its own, unless its status is 200.
   */
  failing<T>(fault: Selection & Omit<Step, "status"> & { status?: number | (number | Step)[] }, work: Work<T>): Promise<T>;
  /** While `work` runs, delay the responses for `path` by `seconds`, at most `times` times. */
  slow<T>(fault: Selection & { seconds: number | string }, work: Work<T>): Promise<T>;
  /** While `work` runs, close the connection instead of responding. With `processed`, the request takes effect first. */
  dropping<T>(fault: Selection & { processed?: boolean }, work: Work<T>): Promise<T>;
  /** Advance the server's clock until the next reset, so that tokens and leases expire. */
  advance(seconds: number | string): Promise<void>;
  /** Respond like a sealed server until `unseal` or the next reset. */
  seal(): Promise<void>;
  /** Unseal the server, or all nodes of a cluster, and keep all data and tokens. */
  unseal(): Promise<void>;
  /** Seal the active node of a cluster, and wait until another node is active. Returns the new `address`. */
  failover(): Promise<string>;
  /** Return a token that is no longer valid. */
  expiredToken(): Promise<string>;

  /** Set up the Kubernetes auth method and `role`, and return a service account token to log in with. */
  kubernetesAuth(role: string, options?: AuthOptions & { namespace?: string; serviceAccount?: string }): Promise<string>;
  /** Set up the JWT auth method and `role`, and return a JWT to log in with. */
  jwtAuth(role: string, options?: AuthOptions): Promise<string>;
  /** Set up the OIDC auth method and `role`, with a provider that approves every login as a user with `claims`. */
  oidcAuth(role: string, options?: AuthOptions & { redirectUris?: string[] }): Promise<void>;

  /** Make `reset` return to the current state instead of the initial one. */
  mark(): Promise<void>;
  /** Return and clear the lines about requests that Vault would have rejected. */
  vaultWarnings(): Promise<string[]>;
  /**
   * Undo all changes, and unseal. Prints the `vaultWarnings` with the name of the test, or throws them if the variable
   * `CAVEAU_ERROR_ON` is `VaultWouldRejectWarning`.
   */
  reset(): Promise<void>;
  reset(testName: string): Promise<void>;
  close(): Promise<void>;
}
