import { expect, test } from "vitest";
import { VIEWS } from "../src/views";

// The browser tests in tests/clients/every_page/ need a fixture for each of these. Update the file with `npm test -- -u`.
test("routes.txt lists the routes of all views", async () => {
  const routes = VIEWS.flatMap(({ name, subpage, extraRoutes = {} }) => [
    name,
    ...[...(subpage ? [name] : []), ...Object.keys(extraRoutes)].map((route) => `${route}/`),
  ]);
  await expect(`${routes.sort().join("\n")}\n`).toMatchFileSnapshot("routes.txt");
});
