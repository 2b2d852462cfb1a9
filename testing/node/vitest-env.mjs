// The fixture of vitest.mjs, with VAULT_ADDR and VAULT_TOKEN set, so that clients find the server without configuration.

import { exportEnvironment } from "./environment.js";
import { caveau } from "./vitest.mjs";

const { beforeAll } = await import("vitest");

beforeAll(() => exportEnvironment(caveau));

export { caveau };
