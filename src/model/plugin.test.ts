import { expect, test } from "vitest";
import { computePrivileges, computeSettings, parseOverrides, requirePrivileges } from "./plugin.ts";
import { parsePluginConfig } from "./plugin-config.ts";

const volumeInterface = { socket: "files.sock", types: ["docker.volumedriver/1.0"] };
const parse = (fields: object) =>
  parsePluginConfig(JSON.stringify({ interface: volumeInterface, ...fields }));
const config = parse({
  args: { name: "args", value: ["-q"], settable: ["value"] },
  env: [
    { name: "LEVEL", value: "0", settable: ["value"] },
    { name: "FIXED", value: "1" },
    { name: "UNSET", settable: ["value"] },
  ],
  mounts: [{ name: "state", source: "/srv", destination: "/state", settable: ["source"] }],
  LINUX: { capabilities: ["CAP_SYS_ADMIN"], devices: [{ name: "fuse", path: "/dev/fuse" }] },
  network: { type: "host" },
});

test.each([
  [
    { interface: { ...volumeInterface, types: ["docker.logdriver/1.0"] } },
    '"docker.logdriver/1.0" is not supported',
  ],
  [{ interface: { socket: "files.sock" } }, 'type "" is not supported'],
  [{ interface: { ...volumeInterface, socket: "../core.sock" } }, "must be a file name"],
  [{ propagatedMount: "mnt" }, "must be an absolute path"],
  [{ entrypoint: "files" }, "Entrypoint must be a list of strings"],
  [{ env: ["A=b"] }, "each item of Env must be an object"],
])("the configuration %j is refused", (fields, message) => {
  expect(() => parse(fields)).toThrow(message);
});

test("settings combine the defaults with the values that were set", () => {
  const overrides = parseOverrides(config, ["LEVEL=a=b", "state.source=/data", "args=-v -x"]);
  const configBlob = { mediaType: "", digest: "", size: 0 };
  const content = { directoryName: "", config, configBlob, layers: [] };
  const plugin = {
    id: "",
    name: "files:latest",
    reference: "",
    enabled: false,
    content,
    overrides,
  };
  expect(computeSettings(plugin)).toMatchObject({
    Args: ["-v", "-x"],
    Env: ["LEVEL=a=b", "FIXED=1"],
    Mounts: [{ Source: "/data" }],
    Devices: [{ Path: "/dev/fuse" }],
  });
});

test.each([
  ["FIXED=2", '"FIXED" is not settable'],
  ["state.destination=/x", '"state.destination" is not settable'],
  ["OTHER=1", 'setting "OTHER" not found'],
  ["=1", "invalid format"],
])("the assignment %s is refused", (assignment, message) => {
  expect(() => parseOverrides(config, [assignment])).toThrow(message);
});

test("all privileges must be granted, in any order", () => {
  const privileges = computePrivileges(config);
  expect(privileges.map(({ Name }) => Name)).toEqual([
    "network",
    "mount",
    "device",
    "capabilities",
  ]);
  expect(() => requirePrivileges(config, privileges.toReversed())).not.toThrow();
  expect(() => requirePrivileges(config, privileges.slice(1))).toThrow("incorrect privileges");
});
