import { existsSync } from "node:fs";
import { describe } from "vitest";
import { hostProgram } from "../testing/loopback-proxy.ts";
import { testProxy } from "../testing/proxy-suite.ts";

describe.skipIf(!existsSync(hostProgram))("the host's HAProxy", () => testProxy(hostProgram));
