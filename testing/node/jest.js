// The fixture for Jest. Each test file gets one server, which is reset after every test.

const { afterAll, afterEach, beforeAll, expect } = require("@jest/globals");
const { fixtureFlags } = require("./environment.js");
const { Server } = require("./server.js");

const TIMEOUT_MILLISECONDS = 60_000; // Jest's five seconds are too short for a busy machine.

const caveau = new Server();

beforeAll(() => caveau.launch(fixtureFlags()), TIMEOUT_MILLISECONDS);
afterEach(() => caveau.address && caveau.reset(expect.getState().currentTestName), TIMEOUT_MILLISECONDS);
afterAll(() => caveau.address && caveau.close(), TIMEOUT_MILLISECONDS);

exports.caveau = caveau;
