import { expect, test } from "vitest";
import { classifyApiError, classifyInfoWarning, findMissingObjects } from "./api-text.ts";

test.each([
  ["rpc error: code = Unknown desc = The swarm does not have a leader. It's possible", "no-leader"],
  ["This node is not a swarm manager. Worker nodes can't be used to view", "worker-node"],
  ['This node is not a swarm manager. Use "docker swarm init"', "not-a-manager"],
  ["rpc error: code = Unknown desc = update out of sequence", "out-of-sequence"],
  ["no such path: /attach", "unknown-cluster-route"],
  ["No such container: web", null],
])("the error %j is %s", (message, kind) => {
  expect(classifyApiError(new Error(message))).toBe(kind);
});

test("an error names the objects that are missing", () => {
  expect(findMissingObjects("no such service: web")).toEqual([{ kind: "service", name: "web" }]);
  expect(findMissingObjects("secret not found: key")).toEqual([{ kind: "secret", name: "key" }]);
});

test("a warning names the state that a recovery has saved", () => {
  const warning = "WARNING: /var/lib/shoal/old holds the swarm's state and keys";
  expect(classifyInfoWarning(warning)).toEqual({ kind: "saved-state", path: "/var/lib/shoal/old" });
});
