/** Tests which users may change registry logins, and which nodes receive them. */
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import {
  type AccessFixture,
  marker,
  openAccessFixture,
} from "../../features/access/backend/testing/access-fixture.ts";
import type { Transfer } from "../../features/volumes/model/managed-volume.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import { selectLoginsForNode } from "../../manager/control/registry-logins.ts";
import type { Task } from "../../model/task.ts";
import { aStatus } from "../../model/testing/rows.ts";
import { updateRow } from "../../store/actions.ts";
import type { LoginsRequest } from "../../wire/registry-logins.ts";

const path = "/shoal/v1/registry-logins";
const password = { Username: "ci", Password: marker };

let fixture: AccessFixture;
beforeAll(async () => {
  fixture = await openAccessFixture();
});
beforeEach(async () => {
  fixture.reset();
  for (const Stack of ["", "shop", "blog"]) {
    await fixture.call("root", "POST", path, { Host: "docker.io", Stack, ...password });
  }
  await fixture.call("root", "POST", path, { Host: "ghcr.io", ...password });
  fixture.audit.length = 0;
});
afterAll(() => fixture.close());

test.each<[string, object, number, string]>([
  ["root", { Host: "https://index.docker.io/v1/", ...password }, 200, '"Host":"docker.io"'],
  ["root", { Host: "Registry.Example:5000", ...password }, 200, '"registry.example:5000"'],
  ["root", { Host: "ghcr.io", Program: "ecr-login" }, 200, "ghcr.io"],
  ["root", { Host: "ghcr.io/team", ...password }, 400, "without a repository"],
  ["root", { Host: `ci:${marker}@ghcr.io`, ...password }, 400, "invalid registry"],
  ["root", { Host: "", ...password }, 400, "invalid registry"],
  ["root", { Host: "ghcr.io", Username: "ci" }, 400, "a password are required"],
  ["root", { Host: "ghcr.io", Program: "../sh" }, 400, "without a path"],
  ["root", { Host: "ghcr.io", Program: "a", ...password }, 400, "either a program"],
  ["deployer", { Host: "docker.io", Stack: "shop", ...password }, 200, "docker.io"],
  ["deployer", { Host: "docker.io", Stack: "blog", ...password }, 403, "the user's stacks"],
  ["deployer", { Host: "docker.io", ...password }, 403, "the role admin"],
  ["deployer", { Host: "docker.io", Stack: "shop", Program: "a" }, 403, "the role admin"],
])("%s logs in with %j", async (user, body, status, text) => {
  const reply = await fixture.call(user, "POST", path, body);
  expect(reply).toEqual({ status, text: expect.stringContaining(text) });
  expect(fixture.audit).toHaveLength(1);
  expect(JSON.stringify([reply, fixture.audit])).not.toContain(marker);
});

test("a deployer lists and removes no login of another stack", async () => {
  const { text } = await fixture.call("deployer", "GET", path);
  const stacks = JSON.parse(text).map(({ Stack }: { Stack: string }) => Stack);
  expect(stacks.sort()).toEqual(["", "", "shop"]);
  expect(text).not.toContain(marker);
  const statuses = [];
  for (const stack of ["", "blog", "missing", "shop", "shop"]) {
    statuses.push(
      (await fixture.call("deployer", "DELETE", `${path}/docker.io?stack=${stack}`)).status,
    );
  }
  expect(statuses).toEqual([403, 403, 403, 200, 404]);
});

function select(nodeId: string, request: Partial<LoginsRequest>): readonly string[] {
  const complete = { kind: "task", id: "shoptask", image: "busybox", ...request } as const;
  const logins = selectLoginsForNode(fixture.store.view(), nodeId, complete, "docker.io");
  return logins.map(({ host, stack }) => `${host}/${stack}`);
}

function updateTask(changes: Partial<Task>): void {
  const task = lookUp(fixture.store.view(), "tasks", "shoptask");
  fixture.proposer.commit([updateRow("tasks", task, changes)]);
}

test("a node receives logins only while it prepares its own task with that image", () => {
  expect(() => select("w1", {})).toThrow("has no task");
  updateTask({ status: aStatus({ state: "preparing" }) });
  expect(select("w1", {})).toEqual(["docker.io/shop", "docker.io/"]);
  expect(() => select("w2", {})).toThrow("has no task");
  expect(() => select("w1", { image: "ghcr.io/a/b" })).toThrow("has no task");
  updateTask({ desired: "shutdown" });
  expect(() => select("w1", {})).toThrow("has no task");
});

test("the target of a volume move receives the logins for the images of the volume's services", () => {
  const view = fixture.store.view();
  const request = { kind: "volume", id: "blogvolume" } as const;
  expect(() => select("w2", request)).toThrow("has no volume");
  const serviceIds = [lookUp(view, "services", "blog_a").id];
  const transfer = { kind: "move", nodeId: "w2", serviceIds } as unknown as Transfer;
  fixture.proposer.commit([updateRow("volumes", lookUp(view, "volumes", "blog_a"), { transfer })]);
  expect(select("w2", request)).toEqual(["docker.io/blog", "docker.io/"]);
  expect(() => select("w1", request)).toThrow("has no volume");
  expect(() => select("w2", { ...request, image: "other" })).toThrow("has no volume");
});
