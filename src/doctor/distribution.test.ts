import { expect, test } from "vitest";
import { distributionFinding } from "./distribution.ts";

test.each([
  ['ID=debian\nVERSION_ID="13"', "ok"],
  ['ID=debian\nVERSION_ID="11"', "warning"],
  ['VERSION_ID="22.04"\nID=ubuntu\nID_LIKE=debian', "ok"],
  ['ID=ubuntu\nVERSION_ID="26.04"', "ok"],
  ['ID=ubuntu\nVERSION_ID="20.04"', "warning"],
  ['ID="almalinux"\nVERSION_ID="10.0"', "ok"],
  ['ID="rocky"\nVERSION_ID="8.10"', "warning"],
  ['ID="amzn"\nVERSION_ID="2"', "warning"],
  ["ID=alpine\nVERSION_ID=3.22.1", "note"],
  ["ID=debian", "note"],
  [null, "skipped"],
])("%j is %s", (osRelease, status) => {
  expect(distributionFinding(osRelease).status).toBe(status);
});
