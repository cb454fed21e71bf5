import { expect, test } from "vitest";
import { checkUserNamespaces } from "./user-namespace-check.ts";

test.each([
  ["/bin/false", undefined, "/bin/false check-userns"],
  ["/bin/true", undefined, "its output is not JSON"],
  ["/bin/true", "crun", '"default-runtime" is crun'],
])("the core %s with the default runtime %s has no support", async (core, runtime, reason) => {
  expect((await checkUserNamespaces(core, "/nonexistent", runtime)).problem).toContain(reason);
});
