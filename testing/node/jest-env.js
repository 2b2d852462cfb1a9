// The fixture of jest.js, with VAULT_ADDR and VAULT_TOKEN set, so that clients find the server without configuration.

const { exportEnvironment } = require("./environment.js");
const { caveau } = require("./jest.js"); // first, because it reports a wrong runner
const { beforeAll } = require("@jest/globals");

beforeAll(() => exportEnvironment(caveau));

exports.caveau = caveau;
