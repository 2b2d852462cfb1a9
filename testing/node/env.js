// The fixture of index.js, with VAULT_ADDR and VAULT_TOKEN set, so that clients find the server without configuration.

import { caveau } from "./index.js";

// In a developer's shell, these variables would send some clients to a real server, or to a missing namespace.
for (const name of ["AGENT_ADDR", "NAMESPACE", "PROXY_ADDR", "URL"]) delete process.env[`VAULT_${name}`];
for (const name of ["ADDR", "AGENT_ADDR", "NAMESPACE", "PROXY_ADDR", "TOKEN"]) delete process.env[`BAO_${name}`];
Object.assign(process.env, caveau.environment);

export { caveau };
