// The fixture for Jest and Vitest, which have the same hooks. Each test file gets one server, which is reset after every test.

const { fixtureFlags } = require("./environment.js");
const { Server } = require("./server.js");

const TIMEOUT_MILLISECONDS = 60_000; // The runners' own limits are too short for a busy machine.

exports.registerServer = ({ afterAll, afterEach, beforeAll, expect }) => {
  const caveau = new Server();
  beforeAll(() => caveau.launch(fixtureFlags()), TIMEOUT_MILLISECONDS);
  afterEach(() => caveau.address && caveau.reset(expect.getState().currentTestName), TIMEOUT_MILLISECONDS);
  afterAll(() => caveau.address && caveau.close(), TIMEOUT_MILLISECONDS);
  return caveau;
};
