import { expect, test } from "vitest";
import { acceptWebSocket } from "../io/connections/web-socket.ts";
import { silentLog } from "../lib/log.ts";
import { getRequiredRole, userRoutes } from "./route-roles.ts";
import { createApiServer } from "./server.ts";
import { fakeBackend } from "./testing/fake-backend.ts";
import { aFakeState } from "./testing/fake-state.ts";

/**
 * The routes that are deliberately reserved for admins. Add a new route here, or give it a role in
 * route-roles.ts. Until then it is reserved for admins, and the first test fails.
 */
const adminRoutes: readonly RegExp[] = [
  /^\w+ \/(swarm|images|build|plugins)(\/|$)/,
  /^\w+ \/shoal\/v1\/(swarm|nodes|placement|users|backups?)(\/|$)/,
  /^\w+ \/shoal\/v1\/volumes\/:name\/(?!backup|snapshots|restore|verify|cancel|adopt)./,
  /^(POST|DELETE) \/(nodes|shoal\/v1\/quotas)\//,
  /^POST \/(containers|networks|volumes)\/prune$/,
  /^POST \/containers\/(create|:id\/(start|stop|restart|kill|pause|unpause|rename|update))$/,
  /^POST \/networks\/:id\/(connect|disconnect)$/,
  /^POST \/(commit|grpc|session)$/,
  /^GET \/containers\/:id\/(attach\/ws|:alias\/json)$/,
  /^DELETE \/containers\/:id(\/:alias)?$/,
  /^GET \/(system\/df|shoal\/v1\/(audit|networks\/doctor))$/,
  /^\w+ \/shoal\/v1\/dashboard\/(sign-ins|usage|events)$/,
  /^PUT \/volumes\/:name$/,
  /^OPTIONS /,
];

const backend = fakeBackend(aFakeState());
const routes = createApiServer({ backend, log: silentLog, acceptWebSocket }).routes.list();
const names = routes.map(({ method, path }) => `${method} ${path}`);

test("every route is either open to a role or deliberately reserved for admins", () => {
  const isReserved = (name: string) => adminRoutes.some((pattern) => pattern.test(name));
  expect(names.filter((name) => userRoutes.has(name) === isReserved(name))).toEqual([]);
  expect([...userRoutes.keys()].filter((name) => !names.includes(name))).toEqual([]);
});

test("a route without a rule requires the role admin", () => {
  expect(getRequiredRole({ method: "GET", path: "/services/:id/new" })).toBe("admin");
});

test("every route that gives a user one container is checked by the entry", () => {
  const unchecked = routes.filter(
    (route) =>
      /^\/(containers|exec)\/:id/.test(route.path) &&
      getRequiredRole(route) !== "admin" &&
      route.forwarded !== true,
  );
  expect(unchecked).toEqual([]);
});
