// The fixture of jest.js, with VAULT_ADDR and VAULT_TOKEN set, so that clients find the server without configuration.

const { beforeAll } = require("@jest/globals");
const { exportEnvironment } = require("./environment.js");
const { caveau } = require("./jest.js");

beforeAll(() => exportEnvironment(caveau));

exports.caveau = caveau;
