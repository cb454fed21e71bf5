/** Runs a small suite for each of the Testcontainers libraries for Java, Node.js and Python. */
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { checkout } from "../../cluster-tests/lib/command.ts";
import { dockerConfigOf, homeOf, runClient, withEngine } from "./client-run.ts";
import type { EngineName } from "./engines.ts";
import {
  configurePlugins,
  defaultPlugins,
  installMaven,
  installNpm,
  installPython,
} from "./installed.ts";

const suites = join(checkout, "conformance/clients/testcontainers");
/** Ryuk and the startup checks of the Java library would pull images. */
const variables = { TESTCONTAINERS_RYUK_DISABLED: "true", TESTCONTAINERS_CHECKS_DISABLE: "true" };

/** Each function installs a library, and returns the command that runs its suite. */
const installers = new Map<string, () => Promise<readonly string[]>>([
  [
    "java",
    async () => {
      const jars = await installMaven("testcontainers-java", join(suites, "pom.xml"));
      // Java takes these directories from the system, not from the environment.
      return ["java", "-Duser.home=.", "-Djava.io.tmpdir=.", "-cp", `${jars}/*`, "Suite.java"];
    },
  ],
  [
    "node",
    async () => {
      // Version 12 needs Node.js 22.
      const packages = ["testcontainers@11.14.0", "dockerode@4.0.12"];
      const modules = join(await installNpm("testcontainers-node", packages), "node_modules");
      return [`NODE_PATH=${modules}`, process.execPath, "--test-reporter=spec", "suite.cjs"];
    },
  ],
  [
    "python",
    async () => {
      const packages = ["testcontainers==4.15.0", "docker==7.2.0"];
      const python = await installPython("testcontainers-python", packages);
      return [join(python, "bin/python"), "suite.py", "--verbose"];
    },
  ],
]);

/** Runs the suites of the languages, or all if none is named. Returns true if all tests pass. */
export async function runTestcontainers(
  say: (line: string) => void,
  engine: EngineName,
  languages: readonly string[],
): Promise<boolean> {
  const commands = new Map<string, readonly string[]>();
  for (const language of languages.length > 0 ? languages : installers.keys()) {
    const install = installers.get(language);
    if (install === undefined) {
      throw new Error(`testcontainers takes ${[...installers.keys()].join(", ")}, not ${language}`);
    }
    commands.set(language, await install());
  }
  return await withEngine(engine, async (node) => {
    await configurePlugins(dockerConfigOf(node), defaultPlugins);
    await cp(suites, homeOf(node), { recursive: true });
    let allPassed = true;
    for (const [language, command] of commands) {
      const { code, out, err } = await runClient(node, command, variables);
      say(`${out}${err}`.trimEnd().replace(/^/gm, "  "));
      say(`testcontainers, ${language}: ${code === 0 ? "passed" : `FAILED with code ${code}`}`);
      allPassed &&= code === 0;
    }
    return allPassed;
  });
}
