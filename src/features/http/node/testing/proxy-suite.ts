/** The tests that every supported version of HAProxy must pass with Shoal's configuration. */
import { describe } from "vitest";
import { testFailures } from "./failure-suite.ts";
import { testGrpc } from "./grpc-suite.ts";
import { testReloads } from "./reload-suite.ts";
import { testRoutes } from "./route-suite.ts";

export function testProxy(program: string): void {
  describe("routes", () => testRoutes(program));
  describe("tasks that fail", () => testFailures(program));
  describe("gRPC", () => testGrpc(program));
  describe("reloads", () => testReloads(program));
}
