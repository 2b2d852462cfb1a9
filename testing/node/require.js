// What `require` gets instead of a fixture that is an ES module. Jest would otherwise report only a syntax error.

const { checkRunner } = require("./runner.js");

if (process.env.JEST_WORKER_ID) checkRunner("none");

throw new Error("this fixture is an ES module: load it with import");
