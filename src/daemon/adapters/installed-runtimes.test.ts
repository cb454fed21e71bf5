import { expect, test } from "vitest";
import type { ContainerDefaults } from "../../engine/containers/defaults.ts";
import { listInstalledRuntimes, warnOfMissingRuntimes } from "./installed-runtimes.ts";

test("a runtime whose program is missing is not offered, and causes a warning", async () => {
  const runtimes = [
    { name: "present", path: "sh", args: [] },
    { name: "absent", path: "/no/such/runc", args: [] },
  ];
  const defaults = { runtimes } as unknown as ContainerDefaults;
  expect(await listInstalledRuntimes(defaults)).toEqual(["present"]);
  expect(await warnOfMissingRuntimes(defaults)).toEqual([
    expect.stringMatching(/absent .* \/no\/such\/runc/),
  ]);
});
