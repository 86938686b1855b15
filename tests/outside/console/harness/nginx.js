// nginx in front of a node, with the configuration that docs/use/console.md shows.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { eventually, freePort, program, start, stop, temporaryFolder } from "./processes.js";

/** Calls `use` with the address of the console. */
export async function behindNginx(node, use) {
  const [folder, port] = [temporaryFolder(), await freePort()];
  const manual = readFileSync(new URL("../../../../docs/use/console.md", import.meta.url), "utf8");
  const location = /```nginx\n(.*?)```/s.exec(manual)[1].replace(/https?:\/\/[\d.:]+/, node.url);
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (it) => `${it}_temp_path ${it};`,
  );
  writeFileSync(
    join(folder, "nginx.conf"),
    `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
     http { access_log off; ${paths.join(" ")} server { listen 127.0.0.1:${port}; ${location} } }`,
  );
  const nginx = start(program("nginx"), ["-e", "stderr", "-p", folder, "-c", "nginx.conf"]);
  try {
    const base = `http://127.0.0.1:${port}/kelda/`;
    await eventually(() =>
      fetch(base, { method: "HEAD" }).catch(() => Promise.reject(new Error(`nginx: ${nginx.log}`))),
    );
    await use(base);
  } finally {
    await stop(nginx);
  }
}
