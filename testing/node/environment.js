// The environment variables that the fixtures read and set.

const { homedir } = require("node:os");

const WORD = /(?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.)*"|'[^']*')+/g;
const QUOTED = /\\(.)|"((?:[^"\\]|\\.)*)"|'([^']*)'/g;

// Split a command line as a shell would, but expand nothing.
function splitWords(text = "") {
  const unquote = (_, escaped, double, single) => escaped ?? single ?? double.replace(/\\(["\\])/g, "$1");
  return (text.match(WORD) ?? []).map((word) => word.replace(QUOTED, unquote));
}

exports.command = () => {
  const [name = "caveau", ...words] = splitWords(process.env.CAVEAU_COMMAND);
  return [name.replace(/^~(?=\/)/, homedir), ...words];
};

exports.fixtureFlags = () => {
  const { CAVEAU_SEED: seed, CAVEAU_FLAGS: flags = "" } = process.env;
  return [...(seed ? [`-dev-seed=${seed}`] : []), ...flags.split(/\s+/).filter(Boolean)];
};

exports.exportEnvironment = (server) => {
  // In a developer's shell, these variables would send some clients to a real server, or to a missing namespace.
  for (const name of ["AGENT_ADDR", "NAMESPACE", "PROXY_ADDR", "URL"]) delete process.env[`VAULT_${name}`];
  for (const name of ["ADDR", "AGENT_ADDR", "NAMESPACE", "PROXY_ADDR", "TOKEN"]) delete process.env[`BAO_${name}`];
  Object.assign(process.env, server.environment);
};
