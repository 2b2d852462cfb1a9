// The fixture for node:test. Each test file gets one server, which is reset after every test.

import { after, afterEach } from "node:test";
import { Server } from "./server.js";

const { CAVEAU_SEED: seed, CAVEAU_FLAGS: flags = "" } = process.env;

export const caveau = await Server.start(...(seed ? [`-dev-seed=${seed}`] : []), ...flags.split(/\s+/).filter(Boolean));

afterEach((test) => caveau.reset(test.name));
after(() => caveau.close());
