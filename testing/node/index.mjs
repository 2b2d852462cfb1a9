// The fixture for node:test. Each test file gets one server, which is reset after every test.

import { after, afterEach } from "node:test";
import { fixtureFlags } from "./environment.js";
import { checkRunner } from "./runner.js";
import { Server } from "./server.js";

checkRunner("node --test");

export const caveau = await Server.start(...fixtureFlags());

afterEach((test) => caveau.reset(test.name));
after(() => caveau.close());
