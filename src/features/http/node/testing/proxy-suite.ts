/** The tests that every supported version of HAProxy must pass with Shoal's configuration. */
import { describe } from "vitest";
import { testClients } from "./client-suite.ts";
import { testFailures } from "./failure-suite.ts";
import { testForwardAuth } from "./forward-auth-suite.ts";
import { testGrpc } from "./grpc-suite.ts";
import { testHandovers } from "./handover-suite.ts";
import { testLogins } from "./login-suite.ts";
import { testReloads } from "./reload-suite.ts";
import { testRoutes } from "./route-suite.ts";
import { testSchemes } from "./scheme-suite.ts";
import { testSiteRules } from "./site-suite.ts";
import { testSleep } from "./sleep-suite.ts";
import { testStalledCalls } from "./stall-suite.ts";

export function testProxy(program: string): void {
  describe("routes", () => testRoutes(program));
  describe("clients", () => testClients(program));
  describe("site rules", () => testSiteRules(program));
  describe("forward authentication", () => testForwardAuth(program));
  describe("logins", () => testLogins(program));
  describe("schemes", () => testSchemes(program));
  describe("tasks that fail", () => testFailures(program));
  describe("gRPC", () => testGrpc(program));
  describe("stalled calls", () => testStalledCalls(program));
  describe("sleep", () => testSleep(program));
  describe("handovers", () => testHandovers(program));
  describe("reloads", () => testReloads(program));
}
