import { expect, test } from "vitest";
import { fakeBackend } from "../../../api/testing/fake-backend.ts";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import { createStore } from "../../../store/store.ts";
import { controlFeatures } from "../../control-features.ts";
import type { UserSpec } from "../model/user.ts";
import { restrictBackend } from "./restricted-backend.ts";

const ana: UserSpec = {
  name: "ana",
  role: "deployer",
  stacks: ["shop"],
  shares: [],
  ports: [],
  grants: [],
};
const unrestricted = fakeBackend(aFakeState());
const backend = restrictBackend(unrestricted, ana, () => createStore(controlFeatures).view());

test("a user's backend does not contain the parts from which another backend could be derived", () => {
  expect(
    Object.keys(unrestricted)
      .filter((part) => !(part in backend))
      .sort(),
  ).toEqual(["access", "taskContainers"]);
});

test.each([
  "swarm",
  "nodeDisks",
  "mesh",
  "reboots",
  "builds",
  "plugins",
  "users",
  "audit",
] as const)("a user's backend refuses every method of %s, whichever route calls it", (part) => {
  const methods: (() => unknown)[] = Object.values(backend[part]);
  expect(methods.length).toBeGreaterThan(0);
  for (const method of methods) expect(method).toThrow("this requires the role admin");
});

test("a user's backend refuses to rebalance tasks", () => {
  const { tryService: _allowed, ...others } = backend.placement;
  expect(Object.keys(others)).toEqual(expect.arrayContaining(["rebalance", "rebalancePlan"]));
  for (const method of Object.values(others)) {
    expect(method).toThrow("this requires the role admin");
  }
});

test("a user's backend lists builds, whose own backend applies the rights", async () => {
  expect(await backend.sourceImages.listBuilds("shop", null, AbortSignal.abort())).toMatchObject({
    Builds: [],
  });
});
