/** Runs the proxy's tests against the programs that script/haproxy.sh has unpacked. */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { describe } from "vitest";
import { testProxy } from "../testing/proxy-suite.ts";

const isLong = process.env["SHOAL_LONG_TESTS"] === "1";

for (const name of ["oldest", "newest", ...(isLong ? ["3.0", "3.2"] : [])]) {
  const program = resolve("node_modules/.cache/haproxy", name, "usr/sbin/haproxy");
  describe.skipIf(!existsSync(program))(`HAProxy ${name}`, () => testProxy(program));
}
