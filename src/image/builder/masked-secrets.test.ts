import { expect, test } from "vitest";
import type { BuildBackend, BuildLine, BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { withMaskedSecrets } from "./masked-secrets.ts";
import { BuildReport } from "./report.ts";

const request = {
  client: { secret: async (_id: string) => Buffer.from("BUILDSECRET777\n") as Uint8Array },
} as BuildRequest;

test("a secret is masked in each stream of a step, and in its error", async () => {
  const lines: BuildLine[] = [];
  const build: BuildBackend["build"] = ({ client }, emit) => {
    const report = new BuildReport(emit, () => 0);
    return report.step("RUN", async () => {
      await client?.secret("tok");
      await report.emitOutput("T=BUILDSE", "stdout");
      await report.emitOutput("warning\n", "stderr");
      await report.emitOutput("CRET777 BUILD", "stdout");
      throw failure("invalid", "invalid variable T=BUILDSECRET777");
    });
  };
  const building = withMaskedSecrets(build)(request, async (line) => void lines.push(line));
  await expect(building).rejects.toThrow("invalid variable T=***");
  expect(lines).toMatchObject([
    { state: "running" },
    { text: "T=" },
    { text: "warning\n", stream: "stderr" },
    { text: "*** " },
    { text: "BUILD", stream: "stdout" },
    { state: "failed", error: "invalid variable T=***" },
  ]);
});
