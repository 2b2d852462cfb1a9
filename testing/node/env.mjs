// The fixture of index.mjs, with VAULT_ADDR and VAULT_TOKEN set, so that clients find the server without configuration.

import { exportEnvironment } from "./environment.js";
import { caveau } from "./index.mjs";

exportEnvironment(caveau);

export { caveau };
