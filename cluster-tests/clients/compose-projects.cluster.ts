/** Compares the containers of sample projects with those that Docker Compose creates. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { judgeProject } from "../../conformance/projects/judge.ts";
import { summarize } from "../../conformance/projects/run.ts";
import { withSandbox } from "../../conformance/projects/sandbox.ts";
import { checkout, findProgram } from "../lib/command.ts";

const program = await findProgram("docker-compose-plugin");
const samples = join(checkout, "conformance/projects/samples");

test.skipIf(program === "")(
  "the tasks of a project have the settings that Compose gives its containers",
  () =>
    withSandbox(async (node) => {
      const { err } = await node.tryInside("mkdir", join(samples, "shop/uploads"));
      expect(err).toContain("Read-only file system");
      for (const name of ["options", "shop"]) {
        const verdict = await judgeProject(node, program, join(samples, name, "compose.yaml"));
        expect
          .soft(summarize(verdict), name)
          .toEqual({ outcome: "same", lines: [], intended: expect.any(Array) });
      }
      expect(existsSync(join(samples, "shop/uploads"))).toBe(false);
    }),
  120_000,
);
