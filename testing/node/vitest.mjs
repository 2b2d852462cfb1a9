// The fixture for Vitest.

import { registerServer } from "./hooks.js";
import { checkRunner } from "./runner.js";

checkRunner("Vitest");

// A static import would fail before the check, in a project without Vitest.
export const caveau = registerServer(await import("vitest"));
