// The fixture for Jest.

const { registerServer } = require("./hooks.js");
const { checkRunner } = require("./runner.js");

checkRunner("Jest");

exports.caveau = registerServer(require("@jest/globals"));
