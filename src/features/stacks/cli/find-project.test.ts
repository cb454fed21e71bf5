/** Checks which files, variables and name a project has without `--compose-file`. */
import { expect, test } from "vitest";
import { getImage } from "../files/deploy/deploy-plan.ts";
import { type LoadOptions, loadFiles } from "./testing/project-folder.ts";

const service = (tag: string) => `services: {web: {image: "app:${tag}"}}\n`;
const variable = service("%{TAG:-none}");

test.each<[title: string, files: Record<string, string>, options: LoadOptions, result: string]>([
  ["the folder names the stack", { "compose.yaml": service("1") }, {}, "shop app:1"],
  ["the earlier file name is found", { "docker-compose.yml": service("1") }, {}, "shop app:1"],
  [
    "compose.yaml outranks it",
    { "docker-compose.yml": service("1"), "compose.yaml": service("2") },
    {},
    "shop app:2",
  ],
  [
    "a subfolder finds the project and its .env",
    { "compose.yaml": variable, ".env": "TAG=e", "a/b": "" },
    { from: "a" },
    "shop app:e",
  ],
  [
    "the shell outranks .env",
    { "compose.yaml": variable, ".env": "TAG=e" },
    { env: { TAG: "s" } },
    "shop app:s",
  ],
  [
    "--env-file replaces .env",
    { "compose.yaml": variable, ".env": "TAG=e", p: "A=1" },
    { flags: { "env-file": ["p"] } },
    "shop app:none",
  ],
  [
    "a folder named .env is no file of variables",
    { "compose.yaml": variable, ".env/bin": "" },
    {},
    "shop app:none",
  ],
  [
    ".env can be switched off",
    { "compose.yaml": variable, ".env": "TAG=e" },
    { env: { COMPOSE_DISABLE_ENV_FILE: "1" } },
    "shop app:none",
  ],
  ["name outranks the folder", { "compose.yaml": `name: n\n${service("1")}` }, {}, "n app:1"],
  [
    "COMPOSE_PROJECT_NAME outranks name",
    { "compose.yaml": `name: n\n${service("1")}`, ".env": "COMPOSE_PROJECT_NAME=e" },
    {},
    "e app:1",
  ],
  [
    "the argument outranks both",
    { "compose.yaml": service("%{COMPOSE_PROJECT_NAME}"), ".env": "COMPOSE_PROJECT_NAME=e" },
    { argument: "a" },
    "a app:a",
  ],
  [
    "the override file is not used",
    { "compose.yaml": service("1"), "compose.override.yaml": service("2") },
    {},
    "shop app:1",
  ],
  [
    "--file merges files",
    { "compose.yaml": service("1"), "compose.override.yaml": service("2") },
    { flags: { file: ["compose.yaml", "compose.override.yaml"] } },
    "shop app:2",
  ],
  [
    "COMPOSE_FILE names files",
    { "a.yml": service("1"), "b.yml": service("2"), ".env": "COMPOSE_FILE=a.yml:b.yml" },
    {},
    "shop app:2",
  ],
  [
    "a named file has its own folder",
    { "d/c.yml": variable, "d/.env": "TAG=d", ".env": "TAG=e" },
    { flags: { file: ["d/c.yml"] } },
    "d app:d",
  ],
])("%s", async (_title, files, options, result) => {
  const { stack } = await loadFiles(files, options);
  expect([stack.name, ...stack.services.map(getImage)].join(" ")).toBe(result);
});

test("the output names the files, the unused override file and each unset variable", async () => {
  const { output } = await loadFiles({
    "compose.yaml": "services: {web: {image: app, environment: {A: '%{PW}', B: '%PW'}}}",
    "compose.override.yml": "",
    ".env": "",
  });
  expect(output.split("\n")).toEqual([
    "Reading stack shop from compose.yaml, with the variables of .env",
    'compose.override.yml is not used, because it is meant for your computer; to use it, add "--file compose.yaml --file compose.override.yml"',
    'WARNING: The "PW" variable is not set. Defaulting to a blank string.',
    "",
  ]);
});

test("a folder without a project gets advice", async () => {
  await expect(loadFiles({ "stack.yml": "" })).rejects.toThrow(
    /^no compose.yaml .* --file, .* --compose-file$/,
  );
});
