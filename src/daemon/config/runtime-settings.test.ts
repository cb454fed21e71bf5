import { expect, test } from "vitest";
import { readRuntimeSettings } from "./runtime-settings.ts";
import { mergeSettings, readArguments, readSettingsFile } from "./settings.ts";

function read(content: object, ...flags: string[]) {
  const file = readSettingsFile(Buffer.from(JSON.stringify(content)));
  return readRuntimeSettings(mergeSettings(readArguments(flags).values, file));
}

test("the file and the flags define runtimes and the default", () => {
  const runsc = { path: "runsc", runtimeArgs: ["--platform=kvm", "--network host"] };
  expect(read({ runtimes: { runsc }, "default-runtime": "runsc" })).toEqual({
    defaults: {
      runtimes: [{ name: "runsc", path: "runsc", args: ["--platform=kvm", "--network", "host"] }],
      defaultRuntime: "runsc",
    },
    warnings: [],
  });
  expect(read({}, "--add-runtime", "crun=/usr/bin/crun", "--default-runtime=crun")).toEqual(
    read({ runtimes: { crun: { path: "/usr/bin/crun" } }, "default-runtime": "crun" }),
  );
});

test("the entry that nvidia-ctk writes selects the emulated runtime", () => {
  const runtimes = { nvidia: { args: [], path: "nvidia-container-runtime" } };
  expect(read({ runtimes }).defaults).toEqual({ nvidiaRuntime: "available" });
});

const kata = { runtimeType: "io.containerd.kata.v2" };

test.each([
  [{ runtimes: { runc: { path: "crun" } } }, "runtime name 'runc' is reserved"],
  [{ runtimes: { a: { runtimeArgs: [] } } }, "either a runtimeType or a path must be configured"],
  [{ runtimes: { a: { path: "a", ...kata } } }, "cannot configure both path and runtimeType"],
  [{ runtimes: { a: { path: "a", options: { b: 1 } } } }, "options cannot be used with a path"],
  [{ runtimes: { a: { path: "a", runtimeArgs: "--debug" } } }, "must be a list of strings"],
  [{ runtimes: { a: { path: "bin/a" } } }, "must be absolute"],
  [{ runtimes: { kata }, "default-runtime": "kata" }, "does not run containerd shims"],
])("rejects %j", (content, message) => {
  expect(() => read(content)).toThrow(message);
});

test("rejects a malformed or repeated flag", () => {
  expect(() => read({}, "--add-runtime=crun")).toThrow("invalid runtime argument: crun");
  expect(() => read({}, "--add-runtime=a=b", "--add-runtime=a=c")).toThrow("already defined");
});
