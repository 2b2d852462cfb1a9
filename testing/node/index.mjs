// The fixture for node:test. Each test file gets one server, which is reset after every test.

import { after, afterEach } from "node:test";
import { fixtureFlags } from "./environment.js";
import { Server } from "./server.js";

export const caveau = await Server.start(...fixtureFlags());

afterEach((test) => caveau.reset(test.name));
after(() => caveau.close());
