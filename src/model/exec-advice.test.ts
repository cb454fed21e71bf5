import { expect, test } from "vitest";
import { adviseOnExecError } from "./exec-advice.ts";

test.each([
  ["asking the native core to start: exec /srv/run.sh: no such file or directory", true],
  ["exec ./my app: no such file or directory", true],
  ['starting process "/run.sh": exec: "/run.sh": no such file or directory', false],
  ["exec /srv/run.sh: exec format error", false],
])("%s", (error, isExplained) => {
  expect(adviseOnExecError(error) !== null).toBe(isExplained);
});
