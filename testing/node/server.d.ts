type Secrets = Record<string, Record<string, unknown>>;
type Work<T> = () => T | Promise<T>;

/** An unsealed server with KV version 2 at `secret/`. It stops when this process exits. */
export class Server {
  /** Start a server. `flags` are added to `caveau server -dev`, such as `-dev-seed=seed.yaml`. */
  static start(...flags: string[]): Promise<Server>;

  readonly address: string;
  /** A root token. */
  readonly token: string;
  /** `VAULT_ADDR` and `VAULT_TOKEN`, for a subprocess that the test starts. */
  readonly environment: Record<string, string>;
  /** What the server has logged. */
  readonly log: string;

  /** Store secrets by their paths: `{"secret/shop/db": {password: "hunter2"}}`. */
  seed(secrets: Secrets): Promise<void>;
  /** Send a request with the root token. Returns the JSON response; throws for an error status. */
  request(method: string, path: string, body?: unknown): Promise<any>;
  /** Requests since the last reset, such as `GET secret/data/shop/db`. */
  requests(): Promise<string[]>;

  /** While `work` runs, fail requests for `path` (`*` is a wildcard) with `status`, at most `times` times. */
  failing<T>(fault: { status?: number; path?: string; times?: number }, work: Work<T>): Promise<T>;
  /** While `work` runs, delay the responses for `path` by `seconds`, at most `times` times. */
  slow<T>(fault: { seconds: number; path?: string; times?: number }, work: Work<T>): Promise<T>;
  /** Advance the server's clock until the next reset, so that tokens and leases expire. */
  advance(seconds: number): Promise<void>;
  /** Respond like a sealed server until the next reset. */
  seal(): Promise<void>;
  /** Return a token that is no longer valid. */
  expiredToken(): Promise<string>;

  /** Make `reset` return to the current state instead of the initial one. */
  mark(): Promise<void>;
  /** Undo all changes, and unseal. */
  reset(): Promise<void>;
  close(): Promise<void>;
}
