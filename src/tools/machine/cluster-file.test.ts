import { expect, test } from "vitest";
import { readLocatedYaml } from "../../features/stacks/files/adapters/located-yaml.ts";
import { readClusterPlan, toClusterRequest } from "./cluster-file.ts";
import { type MemberView, nextToUpgrade } from "./cluster-upgrade.ts";

function read(text: string): ReturnType<typeof readClusterPlan> {
  return readClusterPlan(readLocatedYaml(text, "c.yaml"), "c.yaml");
}

test("converts a complete file to a request, with paths relative to the file's directory", () => {
  const plan = read(`name: vm
driver: qemu
subnet: 10.80.0.0/24
load: [web.tar]
engine-opt: [debug]
managers: 3
workers:
  count: 2
  labels: [rack=a]
  memory: 1g
  cpus: 2
`);
  expect(toClusterRequest(plan, "/files")).toEqual({
    name: "vm",
    driver: "qemu",
    managers: 3,
    workers: 2,
    subnet: "10.80.0.0/24",
    mesh: false,
    workersBehind: [],
    images: ["/files/web.tar"],
    daemonArguments: ["--debug"],
    daemonEnvironment: [],
    roles: {
      manager: { daemonArguments: [], size: null, hosts: [] },
      worker: {
        daemonArguments: ["--label=rack=a"],
        size: { memoryMb: 1024, processors: 2 },
        hosts: [],
      },
    },
  });
});

test("the list of existing hosts determines the number of machines", () => {
  const plan = read("name: s\ndriver: ssh\nssh-key: id\nmanagers:\n  hosts: [192.0.2.1, web1]\n");
  const { managers, workers, roles } = toClusterRequest(plan, "/files");
  expect([managers, workers]).toEqual([2, 0]);
  expect(roles?.manager.hosts[1]).toMatchObject({ address: "web1", keyFile: "/files/id" });
});

test.each([
  ["{count: 2, behind: nat}", ["nat", "nat"]],
  ["{behind: [random-nat, none, ipv6-only]}", ["random-nat", null, "ipv6-only"]],
])("the workers %s are behind %j", (workers, workersBehind) => {
  const request = toClusterRequest(read(`name: c\nmesh: true\nworkers: ${workers}`), "/");
  expect(request).toMatchObject({ mesh: true, workers: workersBehind.length, workersBehind });
});

test.each([
  ["name: c\nmesh: always", "c.yaml:2: mesh must be true or false"],
  [
    "name: c\nworkers: {behind: wall}",
    'c.yaml:2: workers.behind: a machine cannot be behind "wall"',
  ],
  ["name: c\nworkers: {count: 3, behind: [nat, nat]}", "does not match the number of machines"],
  ["name: c\nmanagers: {behind: nat}", "c.yaml:2: managers.behind is not supported"],
  ["", "c.yaml:1: the file must be a mapping"],
  ["managers: 3", "c.yaml:1: name is missing"],
  ["name: a b", "c.yaml:1: name: invalid machine name"],
  ["name: c\nname: d", "c.yaml:2: Map keys must be unique"],
  ["name: c\nmanager: 3", "c.yaml:2: manager is not a valid key"],
  ["name: c\n\ndriver: kvm", "c.yaml:3: driver is kvm"],
  ["name: c\nsubnet: 10.0.0.1/24", "c.yaml:2: subnet: invalid subnet"],
  ["name: c\nmanagers: 0", "c.yaml:2: managers is 0"],
  ["name: c\nmanagers: 1.5", "c.yaml:2: managers must be a number from 0 to 99"],
  ["name: c\nworkers: many", "c.yaml:2: workers must be a number without quotes"],
  ["name: c\nworkers:\n  count: -1", "c.yaml:3: workers.count must be a number"],
  ["name: c\nworkers:\n  memory: 1g", "c.yaml:3: workers.memory requires the qemu driver"],
  [
    "name: c\ndriver: qemu\nworkers: {memory: 1}",
    "c.yaml:3: workers.memory must be a non-empty string",
  ],
  ["name: c\ndriver: qemu\nworkers:\n  memory: 1k", "c.yaml:4: workers.memory: memory 1k"],
  [
    "name: c\nworkers:\n  labels:\n    - a=b\n    - c",
    "c.yaml:5: workers.labels must contain NAME",
  ],
  ["name: c\nload: web.tar", "c.yaml:2: load must be a list"],
  ["name: c\ndriver: ssh\nmanagers: 1", "c.yaml:3: managers needs hosts"],
  ["name: c\nmanagers:\n  hosts: [a]", "c.yaml:3: managers.hosts requires the ssh driver"],
  ["name: c\nmanagers: &m 1\nworkers: *m", "c.yaml:3: aliases are not supported"],
  [
    'name: c\rmanagers: "3"\r',
    'c.yaml:2: managers must be a number without quotes or a mapping, not the string "3"',
  ],
  ["name: [", "c.yaml:1: "],
])("rejects %j with %s", (text, words) => {
  expect(() => read(text)).toThrow(words);
});

test.each([
  [false, ["m2", "m3", "m1", "w1"]],
  [true, ["m1", "m2", "m3", "w1"]],
])(
  "an upgrade starts with the managers, and with the leader if leaders have short timeouts (%j)",
  (isHasty, order) => {
    const member = (name: string, manager: string | null): MemberView => ({
      name,
      role: manager === null ? "worker" : "manager",
      state: "Running",
      node: { hostname: name, address: "", state: "ready", manager, version: "" },
    });
    let left = [
      member("w1", null),
      member("m1", "leader"),
      member("m2", "reachable"),
      member("m3", "reachable"),
    ];
    const taken: string[] = [];
    for (let next = nextToUpgrade(left, isHasty); next !== undefined;) {
      taken.push(next.name);
      left = left.filter((one) => one !== next);
      next = nextToUpgrade(left, isHasty);
    }
    expect(taken).toEqual(order);
  },
);
