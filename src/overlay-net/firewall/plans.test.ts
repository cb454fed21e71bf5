import { expect, test } from "vitest";
import { planZones } from "./firewalld.ts";
import {
  type DesiredRules,
  parseFilterTable,
  planRemoval,
  planRules,
  restrictsPorts,
} from "./iptables-plan.ts";

const table = (rules: string) => parseFilterTable(rules.replaceAll("; ", "\n"));
const plan = (rules: string, wanted: Partial<DesiredRules> = {}) =>
  planRules(table(rules), {
    interfaces: ["shoal0"],
    foreignBridges: [],
    setsPolicy: false,
    ownsPolicy: false,
    ...wanted,
  });
const accepts = ["-A SHOAL-FORWARD -i shoal0 -j ACCEPT", "-A SHOAL-FORWARD -o shoal0 -j ACCEPT"];
const chains = `-N DOCKER-USER; -N SHOAL-FORWARD; ${accepts.join("; ")}`;
const [user, own] = ["-A FORWARD -j DOCKER-USER", "-A FORWARD -j SHOAL-FORWARD"];

test.each([
  [
    "an empty table",
    "-P FORWARD ACCEPT",
    [
      "-N DOCKER-USER",
      "-N SHOAL-FORWARD",
      ...accepts,
      "-I FORWARD 1 -j DOCKER-USER",
      "-I FORWARD 2 -j SHOAL-FORWARD",
    ],
  ],
  ["complete rules", `${chains}; ${user}; ${own}`, []],
  ["a rule above the jumps", `${chains}; -A FORWARD -s 192.0.2.1 -j DROP; ${user}; ${own}`, []],
  [
    "the rules of dockerd",
    `${chains}; -A FORWARD -j f2b; ${user}; -A FORWARD -j DOCKER-FORWARD`,
    ["-I FORWARD 3 -j SHOAL-FORWARD"],
  ],
  [
    "jumps in the wrong order",
    `${chains}; ${own}; ${user}`,
    ["-D FORWARD -j SHOAL-FORWARD", "-I FORWARD 2 -j SHOAL-FORWARD"],
  ],
  [
    "a conditional jump to DOCKER-USER",
    `${chains}; -A FORWARD -i eth0 -j DOCKER-USER; ${own}`,
    ["-I FORWARD 1 -j DOCKER-USER"],
  ],
  [
    "saved rules with an interface that is gone",
    `${chains}; -A SHOAL-FORWARD -i old -j ACCEPT; ${user}; ${own}`,
    ["-F SHOAL-FORWARD", ...accepts],
  ],
])("plans the iptables rules for %s", (_, rules, expected) => {
  expect(plan(rules)).toEqual(expected);
});

test("leaves dockerd's bridges to dockerd's rules, and exempts other bridges from Shoal's policy", () => {
  const foreignBridges = ["docker0", "br0", "eth+"];
  expect(plan(`${chains}; ${user}; ${own}`, { foreignBridges, ownsPolicy: true })).toEqual([
    "-F SHOAL-FORWARD",
    "-A SHOAL-FORWARD -i docker0 -j RETURN",
    "-A SHOAL-FORWARD -o docker0 -j RETURN",
    ...accepts,
    "-N SHOAL-BRIDGED",
    "-A SHOAL-BRIDGED -i br0 -o br0 -j ACCEPT",
    "-A FORWARD -j SHOAL-BRIDGED",
  ]);
  expect(plan(`${chains}; ${user}; ${own}`, { foreignBridges: ["br0"] })).toEqual([]);
});

test("removes only Shoal's chains", () => {
  expect(planRemoval(table(`${chains}; ${user}; ${own}`))).toEqual([
    "-D FORWARD -j SHOAL-FORWARD",
    "-F SHOAL-FORWARD",
    "-X SHOAL-FORWARD",
  ]);
});

test.each([
  [{ trusted: "" }, [], ["--zone=trusted --change-interface=a --change-interface=b"]],
  [{ shoal: "a", public: "eth0" }, ["a"], ["--zone=shoal --change-interface=b"]],
  [{ shoal: "", trusted: "a b" }, ["a"], ["--zone=shoal --change-interface=a"]],
  [{ shoal: "a", internal: "b" }, ["a", "b"], []],
  [{ shoal: "a b old wg0" }, ["a", "b", "old"], ["--zone=shoal --remove-interface=old"]],
])("plans the firewalld zones %j after Shoal added %j", (zones, added, expected) => {
  const listing = Object.entries(zones)
    .map(([zone, names]) => `${zone} (active)\n  target: default\n  interfaces: ${names}\n`)
    .join("\n");
  const { calls } = planZones(listing, ["a", "b"], added);
  expect(calls.map((args) => args.join(" "))).toEqual(expected);
});

test("the input of the mesh is accepted first, and only while its interface exists", () => {
  const inputRules = (rules: string, interfaces: readonly string[]) =>
    plan(rules, { interfaces }).filter((command) => command.includes("INPUT"));
  const accept = "-A SHOAL-INPUT -i wg-shoal-abc123 -j ACCEPT";
  const complete = `-N SHOAL-INPUT; -A INPUT -j SHOAL-INPUT; -A INPUT -j ufw-before-input; ${accept}`;
  expect(inputRules("-A INPUT -j ufw-before-input", ["shoal0", "wg-shoal-abc123"])).toEqual([
    "-N SHOAL-INPUT",
    accept,
    "-I INPUT 1 -j SHOAL-INPUT",
  ]);
  expect(inputRules(complete, ["wg-shoal-abc123"])).toEqual([]);
  const removal = ["-D INPUT -j SHOAL-INPUT", "-F SHOAL-INPUT", "-X SHOAL-INPUT"];
  expect([inputRules(complete, ["shoal0"]), planRemoval(table(complete))]).toEqual([
    removal,
    removal,
  ]);
});

test.each([
  ["-j RETURN", false],
  ["-i br0 -o br0 -j ACCEPT", false],
  ["-j LOG --log-prefix x", false],
  ["! -s 192.0.2.0/24 -j DROP", true],
  ["-j ufw-user-forward", true],
  ["-g LOGDROP", true],
])("the rule %s in DOCKER-USER restricts published ports: %s", (rule, expected) => {
  expect(restrictsPorts(table(`-N DOCKER-USER; -A DOCKER-USER ${rule}`))).toBe(expected);
});
