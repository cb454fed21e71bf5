/**
 * Verifies that a build runs the stages that its target needs, with the same variables as in
 * Docker.
 */
import { expect, test } from "vitest";
import type { ImageConfig } from "../../model/image.ts";
import {
  evaluateArg,
  parseSourceDateEpoch,
  platformArguments,
  proxyVariables,
  unusedArguments,
} from "./build-arguments.ts";
import { applyConfigInstruction } from "./configure.ts";
import { classicRules, buildKitRules as rules } from "./rules.ts";
import { readRunMount } from "./run-mount.ts";
import { readDockerfile, requiredStages } from "./stages.ts";

const none = new Map<string, string>();
const empty: ImageConfig = {
  env: [],
  entrypoint: [],
  command: [],
  workingDir: "",
  user: "",
  labels: {},
  stopSignal: null,
  exposedPorts: [],
  volumes: [],
  health: null,
  shell: [],
  onBuild: [],
  argsEscaped: false,
};

const stages = `FROM a AS base
FROM base AS left
RUN one
FROM b AS right
COPY --from=base /x /x
FROM c AS unused
FROM d
COPY --from=left /x /y
RUN --mount=type=bind,from=1,target=/m true`;
test.each([
  ["", [0, 1, 4]],
  ["right", [0, 2]],
  ["RIGHT", [0, 2]],
  ["3", [3]],
  ["base", [0]],
])("target %j needs stages %j", (target, wanted) => {
  const found = requiredStages(readDockerfile(stages), target, none);
  expect(found.map(({ index }) => index)).toEqual(wanted);
});

test("a variable in FROM can name a stage, but a number in FROM names an image", () => {
  const file = readDockerfile("ARG B=one\nFROM x AS one\nFROM $B AS two\nFROM 0 AS three");
  const needed = (target: string) =>
    requiredStages(file, target, new Map([["B", "one"]])).map(({ name }) => name);
  expect(needed("two")).toEqual(["one", "two"]);
  expect(needed("three")).toEqual(["three"]);
  expect(() => requiredStages(file, "four", none)).toThrow(
    'target stage "four" could not be found',
  );
});

test.each([
  ["RUN x", "line 1: no build stage in current context"],
  ["FROM a b", "line 1: FROM requires either one or three arguments"],
  ["FROM a AS 1x", 'line 1: invalid name for build stage: "1x"'],
  ["FROM a\nCOPY --form=b x y", "line 2: unknown flag: --form"],
  ["FROM a\nCOPY --link=maybe x y", "line 2: expecting boolean value for flag --link"],
  ["FROM a\nCOPY --from=a --from=b x y", "line 2: duplicate flag specified: --from"],
  ["FROM a\nSHELL sh", "line 2: SHELL requires the arguments to be in JSON form"],
  ["FROM a\nRUN --network=some x", 'line 2: unsupported network mode "some"'],
  ["FROM a\nRUN --device=gpu x", "line 2: RUN --device=gpu is not supported; run what needs"],
  ["FROM a\nRUN --security=insecure x", "line 2: RUN --security=insecure is not supported; run"],
  ["FROM a\nRUN --mount=to=/y x", "line 2: unexpected key 'to' in 'to=/y'"],
  ["FROM a\nONBUILD ONBUILD RUN x", "line 2: Chaining ONBUILD"],
  ["FROM a\nVOLUME", "line 2: VOLUME requires at least one argument"],
  ["ARG a", "file with no instructions"],
])("rejects %j", (text, message) => {
  expect(() => requiredStages(readDockerfile(text), "", none)).toThrow(message);
});

test("the values of a mount are checked when their variables have been expanded", () => {
  const mount = "type=$TYPE,target=/c,uid=$UID";
  expect(requiredStages(readDockerfile(`FROM a\nRUN --mount=${mount} x`), "", none)).toHaveLength(
    1,
  );
  const values: Record<string, string> = { $TYPE: "cache", $UID: "7" };
  expect(readRunMount(mount, (word) => values[word] ?? word)).toMatchObject({
    type: "cache",
    uid: 7,
  });
  expect(() => readRunMount(mount, (word) => word)).toThrow('unsupported mount type "$TYPE"');
});

test("ARG takes the build argument, then its default, then the global value, or stays unset", () => {
  const platform = { os: "linux", architecture: "amd64", variant: "" };
  const global = new Map([...platformArguments(platform), ["G", "global"]]);
  const [stage] = readDockerfile("FROM a\nARG A=1 B=$A-$E C G TARGETARCH D=x").stages;
  const arg = stage?.instructions[0];
  if (arg?.kind !== "arg") throw new Error("no ARG");
  const given = new Map([["D", "given"]]);
  const scope = {
    buildArgs: given,
    globalArgs: global,
    escape: "\\",
    rules: classicRules,
  } as const;
  expect([...evaluateArg(arg, new Map([["E", "env"]]), scope)]).toEqual([
    ["A", "1"],
    ["B", "1-env"],
    ["C", null],
    ["G", "global"],
    ["TARGETARCH", "amd64"],
    ["D", "given"],
  ]);
  const all = new Map([...given, ["NOPE", "1"], ["http_proxy", "p"]]);
  expect(unusedArguments(all, [arg])).toEqual(["NOPE"]);
  expect([...proxyVariables(all, classicRules).keys()]).toEqual(["http_proxy"]);
  expect([...proxyVariables(all, rules).keys()]).toEqual(["HTTP_PROXY", "http_proxy"]);
});

test("SOURCE_DATE_EPOCH is parsed as a time and needs no ARG", () => {
  const given = new Map([["SOURCE_DATE_EPOCH", "60"]]);
  expect([
    parseSourceDateEpoch(given, none),
    parseSourceDateEpoch(none, given),
    parseSourceDateEpoch(none, none),
    unusedArguments(given, []),
  ]).toEqual([60_000, 60_000, null, []]);
  expect(() => parseSourceDateEpoch(new Map([["SOURCE_DATE_EPOCH", "now"]]), none)).toThrow(
    "not a number of seconds",
  );
});

test.each([
  ["ENV A=2 B=$A", { env: ["A=2", "B=1"] }],
  ["LABEL $A=b", { labels: { "1": "b" } }],
  ["EXPOSE $P 8000-8002/udp", { exposedPorts: ["80/tcp", "8000/udp", "8001/udp", "8002/udp"] }],
  ["WORKDIR ../$A/./b", { workingDir: "/1/b" }],
  ["CMD echo $A", { command: ["/bin/sh", "-c", "echo $A"] }],
  ['SHELL ["sh"]', { shell: ["sh"] }],
] as const)("%s changes the configuration", (text, change) => {
  const [stage] = readDockerfile(`FROM a\n${text}`).stages;
  const instruction = stage?.instructions[0];
  if (instruction === undefined) throw new Error("no instruction");
  const config = { ...empty, env: ["A=1"] };
  const variables = new Map([
    ["A", "1"],
    ["P", "80"],
  ]);
  const options = { variables, escape: "\\", hasCommand: false, rules } as const;
  expect(applyConfigInstruction(config, instruction, options)).toEqual({ ...config, ...change });
});

test("ENTRYPOINT clears an inherited command, but not one set in the same stage", () => {
  const [stage] = readDockerfile('FROM a\nENTRYPOINT ["e"]').stages;
  const instruction = stage?.instructions[0];
  if (instruction === undefined) throw new Error("no instruction");
  const commandAfter = (hasCommand: boolean) =>
    applyConfigInstruction({ ...empty, command: ["c"] }, instruction, {
      variables: none,
      escape: "\\",
      hasCommand,
      rules,
    }).command;
  expect([commandAfter(false), commandAfter(true)]).toEqual([[], ["c"]]);
});
