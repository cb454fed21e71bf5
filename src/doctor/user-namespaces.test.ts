import { expect, test } from "vitest";
import { userNamespaceFinding } from "./user-namespaces.ts";

test.each([
  [{ problem: null, mapsTmpfs: true }, "ok", /user namespace\.$/],
  [{ problem: null, mapsTmpfs: false }, "ok", /Linux 6\.3/],
  [{ problem: "too old", mapsTmpfs: false }, "note", /a user namespace: too old/],
  [{ unavailable: "It needs root." }, "skipped", /needs root/],
])("%j is %s", (support, status, message) => {
  expect(userNamespaceFinding(support)).toMatchObject({
    status,
    message: expect.stringMatching(message),
  });
});
