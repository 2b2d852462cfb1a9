// Each test runner has its own fixture. In another runner, its hooks would never run, and secrets would leak between tests.

const RUNNERS = {
  "node --test": { variable: "NODE_TEST_CONTEXT", fixture: "caveau-testing", withEnvironment: "caveau-testing/env" },
  Jest: { variable: "JEST_WORKER_ID", fixture: "caveau-testing/jest", withEnvironment: "caveau-testing/jest-env" },
  Vitest: { variable: "VITEST", fixture: "caveau-testing/vitest", withEnvironment: "caveau-testing/vitest-env" },
};

// One runner can start another, which then inherits its variable. So the expected runner's own variable always wins.
exports.checkRunner = (expected) => {
  const running = Object.keys(RUNNERS).filter((name) => process.env[RUNNERS[name].variable]);
  if (running.length === 0 || running.includes(expected)) return;
  const { fixture, withEnvironment } = RUNNERS[running[0]];
  throw new Error(
    `this fixture does not work in ${running[0]}. Import "${fixture}", or "${withEnvironment}" to set VAULT_ADDR and VAULT_TOKEN too`,
  );
};
