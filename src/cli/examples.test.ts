import { expect, test } from "vitest";
import { buildCommand, type CommandSpec, createCommand, type GroupSpec } from "./command.ts";
import { commandExamples, everydayPath } from "./examples.ts";
import { loadCommandTree } from "./program.ts";
import { runCli } from "./testing/fixture-engine.ts";

const lines = [everydayPath, ...commandExamples.values()].flat().flatMap(({ lines }) => lines);

test.each([...new Set(lines)])("the example %s parses", async (line) => {
  const called: string[] = [];
  const disarm = (spec: CommandSpec | GroupSpec): CommandSpec | GroupSpec =>
    "commands" in spec
      ? { ...spec, commands: spec.commands.map(disarm) }
      : { ...spec, run: async () => void called.push(spec.name) };
  const root = createCommand({ name: "shoal", flagsFirst: true });
  for (const spec of await loadCommandTree()) {
    root.addCommand(
      buildCommand(
        disarm(spec),
        "shoal",
        async () => ({}) as never,
        () => {},
      ),
    );
  }
  await root.parseAsync(line.replaceAll("'", "").split(" ").slice(1), { from: "user" });
  expect(called).toHaveLength(1);
  expect(line.length).toBeLessThanOrEqual(78);
});

test("the first screen of the help is the everyday path, in order", async () => {
  const screen = (await runCli(["--help"], {})).out.split("\n").slice(0, 24);
  expect(screen.join("\n")).toMatch(
    /shoal swarm create .*shoal stack deploy.*shoal service explain .*shoal logs .*shoal stack rollback /s,
  );
  expect(screen.filter((line) => line.length > 80)).toEqual([]);
});

test("the help lists every command once, with its summary", async () => {
  const { out } = await runCli(["--help"], {});
  const listed = [...out.matchAll(/^.*Commands:\n((?:.+\n)+)/gm)]
    .flatMap(([, section = ""]) => section.trimEnd().split("\n"))
    .map((line) => line.trim().replace(/ +/, " "));
  const all = (await loadCommandTree()).map(({ name, summary }) => `${name} ${summary}`);
  expect(listed.sort()).toEqual(all.sort());
});

test.each([...commandExamples.keys()])("the help of %s has its examples", async (name) => {
  const { out } = await runCli([...name.split(" ").slice(1), "--help"], {});
  expect(out).toMatch(new RegExp(`^Examples:\\n  # .*\\n  ${name}`, "m"));
});
