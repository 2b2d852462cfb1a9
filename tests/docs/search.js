// Runs the search worker of a built site: node search.js SITE QUERY...
// Prints a JSON object with the pages that each query finds, in the order in which the site shows them.
const fs = require("node:fs");
const path = require("node:path");

const [site, ...queries] = process.argv.slice(2);
const workers = path.join(site, "assets/javascripts/workers");
const worker = fs.readdirSync(workers).find((name) => name.endsWith(".js"));
const [SETUP, QUERY] = [0, 2]; // the worker's message types

let listener, reply;
globalThis.self = globalThis;
globalThis.addEventListener = (_, callback) => (listener = callback);
globalThis.postMessage = (message) => (reply = message.data);
require(path.resolve(workers, worker));

(async () => {
  const index = JSON.parse(fs.readFileSync(path.join(site, "search/search_index.json"), "utf8"));
  await listener({ data: { type: SETUP, data: { ...index, options: { suggest: false } } } });
  const pages = {};
  for (const query of queries) {
    await listener({ data: { type: QUERY, data: query } });
    pages[query] = reply.items.map(([best]) => best.location.replace(/\.html.*/, ""));
  }
  console.log(JSON.stringify(pages));
})();
