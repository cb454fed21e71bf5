import { expect, test } from "vitest";
import { commandOf, type Scenario, step, withProbe } from "./scenario.ts";
import { shrink } from "./shrink.ts";

test("shrinking keeps only the steps, options and probe section that the difference needs", async () => {
  const scenario: Scenario = {
    mode: "containers",
    steps: [
      step("network"),
      step("run", ["-a", "--network", "-u", "-b", "-c"]),
      step("logs"),
      step("cp", ["-L", "--archive"]),
      step("restart"),
      withProbe(["env", "files", "mounts"], step("exec", ["-t"])),
    ],
  };
  const shrunk = await shrink(scenario, "files /tmp/a", async ({ steps }) => {
    const text = steps.map(commandOf).join("\n");
    const runs = text.startsWith("network") || !text.includes("--network");
    return runs && /run.* -u[\s\S]*cp.* --archive[\s\S]*@files/.test(text);
  });
  expect(shrunk.steps).toEqual([
    step("run", ["-u"]),
    step("cp", ["--archive"]),
    withProbe(["files"], step("exec")),
  ]);
});
