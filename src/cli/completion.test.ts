/** Runs the completion scripts in real shells. A script that records its arguments stands for `shoal`. */
import { execFile, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { type Shell, shells } from "./command.ts";
import { FixtureEngine, runCli } from "./testing/fixture-engine.ts";
import { swarmRoutes } from "./testing/swarm-fixture.ts";

const folder = mkdtempSync(join(tmpdir(), "shoal-completion-"));
afterAll(() => rmSync(folder, { recursive: true }));

const program = `#!/bin/sh
printf '%s\\n' "$@" >arguments
echo 'a warning' >&2
case "$*" in
*silent*) exec sleep 600 ;;
*'stack ls'*) printf '%s\\n' shop blog ;;
*'service ls'*) printf '%s\\n' shop_web blog_db ;;
'context ls --quiet') printf '%s\\n' default prod ;;
*'node ls'*) printf '%s\\n' w1 'w$(touch injected)' 'w;reboot' ;;
esac
`;

beforeAll(async () => {
  writeFileSync(join(folder, "shoal"), program, { mode: 0o755 });
  for (const shell of shells) {
    writeFileSync(
      join(folder, `completion.${shell}`),
      (await runCli(["completion", shell], {})).out,
    );
  }
});

/** Each prints the candidates for the line in `LINE`. zsh has its functions only while a user types. */
const drivers: Readonly<Record<Shell, string>> = {
  bash: `source ./completion.bash; COMP_LINE=$LINE COMP_POINT=\${#LINE}
    read -ra COMP_WORDS <<<"$LINE"; [[ $LINE == *" " ]] && COMP_WORDS+=("")
    COMP_CWORD=$((\${#COMP_WORDS[@]} - 1)); files=FILES; compopt() { files=; }
    _shoal; printf '%s\\n' "\${COMPREPLY[@]:-$files}"`,
  zsh: `source ./completion.zsh; words=("\${(@s: :)LINE}"); CURRENT=$#words
    compadd() { shift; print -rl -- \${(M)@:#$words[CURRENT]*} }
    _describe() { compadd -- \${items%%:*} }; _files() { print FILES }; _shoal`,
  fish: "source ./completion.fish; complete -C $LINE",
};

async function complete(shell: Shell, LINE: string): Promise<readonly string[]> {
  rmSync(join(folder, "arguments"), { force: true });
  const env = { PATH: `${folder}:${process.env["PATH"]}`, HOME: folder, LINE };
  const options = { cwd: folder, env };
  const { stdout, stderr } = await promisify(execFile)(shell, ["-c", drivers[shell]], options);
  expect(stderr).toBe("");
  return (stdout.match(/^[^\t\n]+/gm) ?? []).toSorted();
}

const readArguments = () => readFileSync(join(folder, "arguments"), "utf8").trim().split("\n");

describe.each(shells)("%s", (shell) => {
  const hasShell = spawnSync(shell, ["--version"]).status === 0;

  test.skipIf(!hasShell).each([
    ["shoal stack rollback ", ["blog", "shop"]],
    ["shoal stack rollback --to 3 --wait s", ["shop"]],
    ["shoal service explain ", ["blog_db", "shop_web"]],
    ["shoal service rm blog_db sh", ["shop_web"]],
    ["shoal logs ", ["blog_db", "rm", "shop_web"]],
    ["shoal logs --stack s", ["shop"]],
    ["shoal node drain w", ["w1"]],
    ["shoal volume move data w", ["w1"]],
    ["shoal -c ", ["default", "prod"]],
    ["shoal --context p", ["prod"]],
    ["shoal -c prod stack rollback s", ["shop"]],
    ["shoal stack rollback --to ", []],
    ["shoal service explain --format ", []],
    ["shoal user create --role ", []],
    ["shoal logs --task ", []],
    ["shoal stack rollb", ["rollback"]],
    ["shoal service ls --fi", ["--filter"]],
  ])("completes %j", async (line, names) => {
    expect(await complete(shell, line)).toEqual(names);
    expect(existsSync(join(folder, "injected"))).toBe(false);
  });

  test
    .skipIf(!hasShell)
    .each(["shoal service exec shop_web zz", "shoal stack deploy -f zz", "shoal stack rm --v"])(
    "does not ask the daemon for %j",
    async (line) => {
      await complete(shell, line);
      expect(existsSync(join(folder, "arguments"))).toBe(false);
    },
  );

  test.skipIf(!hasShell)(
    "asks the daemon that the line selects, and gives up if it is silent",
    async () => {
      expect(await complete(shell, "shoal -H ssh://ana@silent.test stack rm sh")).not.toContain(
        "shop",
      );
      expect(readArguments().slice(0, 4)).toEqual(["-H", "ssh://ana@silent.test", "stack", "ls"]);
    },
  );
});

test.each([
  ["shoal service ps ", "agent\nweb\n"],
  ["shoal node ps ", "m9\nm10\n"],
  ["shoal stack ps ", "shop\n"],
])("the command that completes %j lists the names", async (line, names) => {
  const Spec = { Name: "shop_web", Labels: { "com.docker.stack.namespace": "shop" } };
  const stacks = line.includes("stack") && { "GET /services": { json: [{ Spec }] } };
  const engine = await FixtureEngine.open({ ...swarmRoutes, ...stacks });
  onTestFinished(() => engine.close());
  await complete("bash", line);
  expect(await engine.run(...readArguments())).toMatchObject({ out: names });
});
