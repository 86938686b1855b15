// Runs the scenarios of views/. docs/use/console.md has the variables that choose some of them.

import { readdirSync } from "node:fs";
import { runScenarios } from "./harness/index.js";

const files = readdirSync(new URL("views", import.meta.url)).filter((it) => it.endsWith(".js"));
// The first steps need the cluster empty.
const all = ["start", ...files.map((it) => it.slice(0, -3))];
for (const name of process.env.VIEWS?.split(",") ?? all) await import(`./views/${name}.js`);
runScenarios();
