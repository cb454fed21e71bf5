import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { currentLevel, describedLevel, featureLevels } from "../../model/feature-level.ts";
import type { NodeDescription } from "../../model/node.ts";
import { aDescription, aNode, aService, aServiceSpec, instant } from "../../model/testing/rows.ts";
import type { RaftStatus } from "../../raft/types.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { Action, View } from "../../store/types.ts";
import { updateNode } from "../control/nodes.ts";
import { serviceLabelWarnings, swarmLabelWarnings } from "../label-warnings.ts";
import { requireManagerCandidate, requireTables } from "./feature-levels.ts";

const certificate = { trustRoot: "a", issuerKey: "b", key: "c" };
const manager = { raftId: "1", address: "10.0.0.1:2377" };
const secret = insertRow("secrets", {
  id: "s",
  spec: { name: "s", labels: {}, data: "eA==", templating: null },
});

test.each([
  ["a manager of this release", { manager, description: aDescription({ certificate }) }, null],
  ["a worker of an earlier release", { manager: null, description: aDescription({}) }, null],
  ["a manager that has not come yet", { manager, description: null }, null],
  [
    "a manager of an earlier release",
    { manager, description: aDescription({ hostname: "old" }) },
    "manager old runs an earlier release that does not support secrets; upgrade it first",
  ],
])("writing a secret with %s: %o, %s", (_, node, refusal) => {
  const store = createStore(controlFeatures);
  const row = insertRow("nodes", aNode("n", node));
  store.apply(1, { proposalId: "p", at: instant(0), groups: [[row]] });
  const write = () => requireTables(store.view(), [[secret]]);
  if (refusal === null) expect(write).not.toThrow();
  else expect(write).toThrow(refusal);
  expect(() => requireTables(store.view(), [[row]])).not.toThrow();
});

const first = aDescription({ hostname: "first" });
const second = aDescription({ hostname: "second", encryptionProblem: null });
const current = aDescription({ hostname: "current", featureLevel: currentLevel });

function swarmOf(managed: NodeDescription, ...rows: readonly Action[]): View {
  const store = createStore(controlFeatures);
  const node = insertRow("nodes", aNode("m", { manager, description: managed }));
  store.apply(1, { proposalId: "p", at: instant(0), groups: [[node, ...rows]] });
  return store.view();
}

test("releases that report no level are distinguished", () => {
  expect([first, second, current].map(describedLevel)).toEqual([1, 2, currentLevel]);
});

test.each([
  ["first", "first", null],
  ["first", "second", "node first cannot become a manager"],
  ["first", "current", "does not support secrets; upgrade it first"],
  ["second", "second", null],
  ["second", "current", "node second cannot become a manager"],
  ["current", "first", null],
] as const)(
  "promoting a %s-release node in a swarm with a %s-release manager: %s",
  (own, other, refusal) => {
    const descriptions = { first, second, current };
    const worker = aNode("w", { description: descriptions[own], changedVersion: 0 });
    const view = swarmOf(descriptions[other], insertRow("nodes", worker));
    const promote = () =>
      updateNode(view, "w", 1, { ...worker.spec, role: "manager" }, {} as RaftStatus);
    if (refusal === null) expect(promote).not.toThrow();
    else expect(promote).toThrow(refusal);
  },
);

test("a node cannot become a manager of a swarm that has rows of a later level", () => {
  expect(() =>
    requireManagerCandidate(swarmOf(first, secret), featureLevels.initial, "it"),
  ).toThrow("does not support secrets");
});

test("a spelling that a manager does not know causes a warning", () => {
  const spec = aServiceSpec("web", {
    labels: { "shoal.depends-on": "db", "shoal.sticky": "true" },
  });
  expect(serviceLabelWarnings(swarmOf(current), spec)).toEqual([]);
  expect(serviceLabelWarnings(swarmOf(second), spec)).toEqual([
    expect.stringContaining('"shoal.depends-on" has no effect while manager second is the leader'),
  ]);
});

test("docker info names the objects whose labels have no effect", () => {
  const labels = { "shoal.stickey": "true" };
  const node = aNode("w");
  const view = swarmOf(
    current,
    insertRow("nodes", { ...node, spec: { ...node.spec, labels } }),
    insertRow("services", aService("s", { spec: aServiceSpec("web", { labels }) })),
  );
  expect(swarmLabelWarnings(view)).toEqual([
    expect.stringMatching(/^WARNING: w: node label "shoal.stickey"/),
    expect.stringMatching(/^WARNING: web: service label "shoal.stickey"/),
  ]);
});
