import { expect, test } from "vitest";
import { explainUnmappedId, StepNamespaces, toHostOwner } from "./step-namespace.ts";

const ranges = [
  { containerId: 0, hostId: 500_000, size: 1_000 },
  { containerId: 1_000, hostId: 100_000, size: 64_536 },
];
const mapping = { uids: ranges, gids: ranges };

function create(problem: string | null, isRequired: boolean) {
  const warnings: string[] = [];
  const namespaces = new StepNamespaces(
    {
      support: async () => ({ problem, mapsTmpfs: true }),
      mappingFor: async (request) => request && mapping,
    },
    { stack: "shop", isRequired },
    { warn: async (text) => void warnings.push(text) },
  );
  return { namespaces, warnings };
}

test("a build does not have the IDs of its running stack", async () => {
  const { request } = await create(null, false).namespaces.choose("bridge");
  expect(request).toEqual({ kind: "private", owner: "build:shop" });
});

test.each([
  ["Linux is too old", "bridge", "Linux is too old"],
  [null, "host", "the host's network"],
])(
  "with the problem %s and the network %s, a build warns once or fails",
  async (problem, network, reason) => {
    const { namespaces, warnings } = create(problem, false);
    await namespaces.choose(network);
    expect((await namespaces.choose(network)).mapping).toBeUndefined();
    expect(warnings).toEqual([expect.stringContaining(reason)]);
    await expect(create(problem, true).namespaces.choose(network)).rejects.toThrow(reason);
  },
);

test("the owner of a secret is shifted by its range", () => {
  expect(toHostOwner({ uid: 999, gid: 1_000 }, mapping)).toEqual({ uid: 500_999, gid: 100_000 });
  expect(() => toHostOwner({ uid: 0, gid: 65_536 }, mapping)).toThrow("gid=65536");
});

test.each([
  ["tar xf a", "tar: a: Cannot change ownership to uid 70000, gid 0: Invalid argument", true],
  ["npm ci", "npm ERR! EINVAL: invalid argument, fchown", true],
  ["rm /a", "rm: cannot remove '/a': Value too large for defined data type", true],
  ["useradd -m -u 100000 app", "", true],
  ["useradd -m -u 65535 app", "", false],
  ["make 100000", "ioctl: Invalid argument", false],
])("%s with the output %j gets a hint: %s", (command, output, hasHint) => {
  expect(explainUnmappedId(command, output, mapping) !== null).toBe(hasHint);
  expect(explainUnmappedId(command, output, undefined)).toBeNull();
});
