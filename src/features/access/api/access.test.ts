/** What a manager or the dashboard may ask of a node, with the declarations of the real routes. */
import { expect, test } from "vitest";
import { createApiServer } from "../../../api/server.ts";
import { fakeBackend } from "../../../api/testing/fake-backend.ts";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import type { Backend } from "../../../backend/backend.ts";
import { acceptWebSocket } from "../../../io/connections/web-socket.ts";
import { silentLog } from "../../../lib/log.ts";
import { ana } from "../control/testing/forbidden-specs.ts";
import { type AccessRequest, authorize } from "./access.ts";

const { routes } = createApiServer({
  backend: fakeBackend(aFakeState()),
  log: silentLog,
  acceptWebSocket,
});
const containers = {
  get: async (name: string) => ({
    labels: name === "task" ? { "com.docker.swarm.task.id": "t" } : {},
  }),
} as unknown as Backend["containers"];

function isAllowed(description: string, kind: string, principal: unknown = null): Promise<boolean> {
  const [method = "", path = ""] = description.split(" ");
  const operation = routes.match(method, path)?.route ?? null;
  expect(operation === null).toBe(path === "/unknown");
  const request = {
    caller: { kind },
    principal,
    description,
    operation,
    reference: path.split("/")[2],
  };
  return authorize(request as AccessRequest, { containers }).then(
    () => true,
    (error) => (["forbidden", "not-found"].includes(error.code) ? false : Promise.reject(error)),
  );
}

test.for([
  ["POST /containers/task/exec", true, true],
  ["POST /containers/standalone/exec", false, false],
  ["GET /containers/task/json", true, false],
  ["GET /containers/standalone/json", false, false],
  ["GET /shoal/v1/audit", true, true],
  ["POST /containers/create", false, false],
  ["POST /images/create", false, false],
  ["DELETE /volumes/db", false, false],
  ["GET /swarm", false, false],
  ["POST /swarm/leave", false, false],
  ["GET /swarm/unlockkey", false, false],
  ["POST /shoal/v1/volumes/db/move", false, true],
  ["DELETE /shoal/v1/volumes/db", false, false],
  ["POST /shoal/v1/users/ana/revoke", false, true],
  ["POST /shoal/v1/users/ana/certificate", false, false],
  ["GET /unknown", false, false],
] as const)("%s by a manager: %s, by the dashboard: %s", async ([request, ...expected]) => {
  const results = [await isAllowed(request, "manager"), await isAllowed(request, "dashboard")];
  expect(results).toEqual(expected);
});

test("a request without a route is only for admins", async () => {
  const as = (role: string) =>
    isAllowed("GET /unknown", "user", { user: { spec: { ...ana, role } } });
  expect([await as("deployer"), await as("admin")]).toEqual([false, true]);
  expect(await isAllowed("GET /unknown", "local-discovery")).toBe(false);
});
