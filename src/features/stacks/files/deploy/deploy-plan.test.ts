/** Plans stack files against states of a cluster. */
import { expect, test } from "vitest";
import type { ServiceJson } from "../../../../specs/engine-types.ts";
import { readYaml } from "../adapters/yaml.ts";
import { toDesiredStack } from "../desired-stack.ts";
import { createStack } from "../stack.ts";
import { readStack } from "../stack-file.ts";
import {
  type ClusterState,
  type DeployOptions,
  listImagesToResolve,
  planDeploy,
} from "./deploy-plan.ts";

function parse(text: string) {
  const { file } = readStack([readYaml(text, () => {})], null, () => []);
  return toDesiredStack("shop", createStack("shop", { file, path: (path) => path }), () => "eA==");
}

const stack = parse(`
services:
  web: { image: nginx, secrets: [key] }
secrets:
  key: { file: key.txt }
`);
const defaults: DeployOptions = { prune: false, resolveImage: "always" };
const empty: ClusterState = {
  services: [],
  networks: new Map(),
  files: { secret: [], config: [] },
  images: new Map(),
};

function aService(name: string, Image = "nginx:latest@sha256:old"): ServiceJson {
  const TaskTemplate = { ContainerSpec: { Image }, ForceUpdate: 3 };
  const Labels = { "com.docker.stack.image": "nginx" };
  return { ID: name, Version: { Index: 5 }, Spec: { Name: name, Labels, Mode: {}, TaskTemplate } };
}

const deployed: ClusterState = {
  services: [aService("shop_web"), aService("shop_old")],
  networks: new Map([["shop_default", { Id: "n1", Scope: "swarm" }]]),
  files: { secret: [{ ID: "s1", Version: { Index: 2 }, Spec: { Name: "shop_key" } }], config: [] },
  images: new Map([["nginx:latest", { image: "nginx:latest@sha256:new", platforms: [] }]]),
};

test.each([
  ["an empty cluster", empty, false, "create-network shop_default"],
  ["a deployed stack", deployed, false, null],
  ["a deployed stack that is pruned", deployed, true, "remove-service shop_old"],
])("%s gets its secrets written before its services", (_name, state, prune, first) => {
  const { steps } = planDeploy(stack, state, { ...defaults, prune });
  expect(steps.map(({ kind, name }) => `${kind} ${name}`)).toEqual([
    ...(first === null ? [] : [first]),
    "write-secret-or-config shop_key",
    "write-service shop_web",
  ]);
});

test.each([
  ["always", ["nginx:latest"], "nginx:latest@sha256:new"],
  ["unless-unpinned", ["nginx:latest"], "nginx:latest@sha256:new"],
  ["changed", [], "nginx:latest@sha256:old"],
  ["never", [], "nginx:latest@sha256:old"],
] as const)("an update with --resolve-image %s looks up %j", (resolveImage, lookups, Image) => {
  const options = { ...defaults, resolveImage };
  expect(listImagesToResolve(stack, deployed.services, options)).toEqual(lookups);
  expect(planDeploy(stack, deployed, options).steps.at(-1)).toMatchObject({
    existing: { ID: "shop_web" },
    spec: {
      TaskTemplate: { ForceUpdate: 3, ContainerSpec: { Image, Secrets: [{ SecretID: "s1" }] } },
    },
  });
});

test.each([
  ["nginx:latest", [], "nginx:latest"],
  ["nginx", [], "nginx"],
  ["nginx:1", ["nginx:latest"], "nginx:latest@sha256:new"],
])(
  "a service that runs %s stays unpinned only if the file has that tag",
  (image, lookups, Image) => {
    const options = { ...defaults, resolveImage: "unless-unpinned" } as const;
    const state = { ...deployed, services: [aService("shop_web", image)] };
    expect(listImagesToResolve(stack, state.services, options)).toEqual(lookups);
    expect(planDeploy(stack, state, options).steps.at(-1)).toMatchObject({
      spec: { TaskTemplate: { ContainerSpec: { Image } } },
    });
  },
);

test("missing external objects are all reported, and nothing is planned", () => {
  const external = parse(`
services:
  web: { image: nginx, configs: [site], networks: [edge, local, host] }
configs: { site: { external: true } }
networks: { edge: { external: true }, local: { external: true }, host: { external: true } }
`);
  const state = { ...deployed, networks: new Map([["local", { Id: "n2", Scope: "local" }]]) };
  expect(planDeploy(external, state, { ...defaults, prune: true })).toEqual({
    steps: [],
    problems: [
      "service shop_web: config not found: site",
      expect.stringContaining('network "edge" is declared as external, but could not be found'),
      expect.stringContaining('"local" instead of "swarm"'),
    ].map((message) => expect.objectContaining({ message })),
  });
});

test.each([
  ["always", "tools:latest@sha256:old", "tools:latest@sha256:new"],
  ["changed", "tools:latest@sha256:old", "tools:latest@sha256:old"],
  ["changed", "tools:1@sha256:old", "tools:latest@sha256:new"],
  ["never", "tools:latest@sha256:old", "tools:latest@sha256:old"],
  ["never", "tools:1@sha256:old", "tools:latest"],
  ["unless-unpinned", "tools:latest", "tools:latest"],
  ["unless-unpinned", "tools:latest@sha256:old", "tools:latest@sha256:new"],
] as const)("--resolve-image %s changes a step's image %s to %s", (resolveImage, stored, image) => {
  const id = "1".repeat(64);
  const withSteps = parse(
    `services: {web: {image: nginx, pre_start: [{image: tools, user: u}, {image: '${id}'}]}}`,
  );
  const service = aService("shop_web");
  const Labels = { "shoal.pre_start": JSON.stringify([{ image: stored }]) };
  const services = [{ ...service, Spec: { ...service.Spec, Labels } }];
  const options = { ...defaults, resolveImage };
  const images = new Map(
    listImagesToResolve(withSteps, services, options).map((name) => [
      name,
      { image: `${name}@sha256:new`, platforms: [] },
    ]),
  );
  expect(images.has("tools:latest")).toBe(image.endsWith(":new"));
  expect(
    planDeploy(withSteps, { ...deployed, services, images }, options).steps.at(-1),
  ).toMatchObject({
    spec: { Labels: { "shoal.pre_start": JSON.stringify([{ image, user: "u" }, { image: id }]) } },
  });
});
