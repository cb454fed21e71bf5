/**
 * Checks the features of Docker Compose, and the locations in errors. If SHOAL_TEST_COMPOSE names the
 * program of Compose 2 or later, the table is also checked against its `config` command.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { Cli } from "../../../cli/cli.ts";
import { Flags } from "../../../cli/flag.ts";
import { type ComposeCase, composeCases } from "../../../cli/testing/compose-cases.ts";
import type { DesiredStack } from "../files/desired-stack.ts";
import { loadStack } from "./load.ts";

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "shoal-compose-"));
});
afterEach(() => rmSync(directory, { recursive: true }));

type Project = Pick<ComposeCase, "files" | "flags" | "env">;

function writeFiles(files: Project["files"]): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text.replaceAll("@", "$"));
  }
}

function listComposeFiles({ files }: Project): string[] {
  return ["a.yml", "b.yml"].filter((name) => name in files).map((name) => join(directory, name));
}

async function load(
  project: Project,
  paths = listComposeFiles(project),
  name: string | null = "st",
) {
  const { flags = [], env = {} } = project;
  const values = (flag: string) => flags.filter((_value, index) => flags[index - 1] === flag);
  const cli = { env, err: { write: () => {} } } as unknown as Cli;
  const envFiles = values("--env-file").map((file) => join(directory, file));
  return await loadStack(
    cli,
    name,
    new Flags({ "compose-file": paths, "env-file": envFiles, profile: values("--profile") }),
  );
}

/** Compose writes the default condition of a dependency and the full path of a secret, and sorts the services. */
function describeStack({ services, networks, files }: DesiredStack): unknown {
  const sorted = services.toSorted((a, b) => String(a.Name).localeCompare(String(b.Name)));
  return JSON.parse(
    JSON.stringify({ sorted, networks, files }).replace(/:service_started|\/run\/secrets\//g, ""),
  );
}

async function loadText(text: string): Promise<unknown> {
  writeFileSync(join(directory, "resolved.yml"), text);
  return describeStack((await load({ files: {} }, [join(directory, "resolved.yml")])).stack);
}

test.each(composeCases)("$title", async (project) => {
  writeFiles(project.files);
  const expected = await loadText(project.expected.replaceAll("@", "$"));
  expect(describeStack((await load(project)).stack)).toEqual(expected);
});

describe.runIf(process.env["SHOAL_TEST_COMPOSE"])(
  "docker compose config (needs SHOAL_TEST_COMPOSE)",
  () => {
    test.each(composeCases)("$title", async (project) => {
      writeFiles(project.files);
      const files = listComposeFiles(project).flatMap((path) => ["-f", path]);
      const { PATH, DOCKER_CONFIG } = process.env;
      const resolved = execFileSync(
        process.env["SHOAL_TEST_COMPOSE"] ?? "",
        ["-p", "st", ...files, ...(project.flags ?? []), "config"],
        {
          cwd: directory,
          env: { PATH, DOCKER_CONFIG, ...project.env },
          encoding: "utf8",
        },
      );
      const withoutProfiles = resolved.replace(/^ {4}profiles:\n( {6}- .*\n)+/gm, "");
      expect(await loadText(withoutProfiles)).toEqual(
        await loadText(project.expected.replaceAll("@", "$")),
      );
    });
  },
);

test("the argument takes precedence over the name in the file", async () => {
  const project = {
    files: { "a.yml": "name: shop-@{STAGE}\nservices: {web: {image: a}}" },
    env: { STAGE: "test" },
  };
  writeFiles(project.files);
  expect((await load(project, undefined, null)).stack.name).toBe("shop-test");
  expect((await load(project)).stack.name).toBe("st");
});

const web = "services:\n  web:\n    image: a\n";
test.each<[Project["files"], string]>([
  [
    { "a.yml": `${web}    bogus: 1` },
    "a.yml:4: services.web.bogus: services.web Additional property",
  ],
  [
    { "a.yml": `${web}    deploy:\n      replicas: two` },
    "a.yml:5: services.web.deploy.replicas must be",
  ],
  [
    { "a.yml": `${web}    ports:\n      - 80\n      - x:y` },
    "a.yml:6: services.web.ports.1 Does not match",
  ],
  [
    { "a.yml": `${web}    networks:\n      - n` },
    "a.yml:5: services.web.networks.n: service web: undefined network",
  ],
  [
    { "a.yml": `${web}    volumes:\n      - data:/v` },
    "a.yml:5: services.web.volumes.0: undefined volume",
  ],
  [
    { "a.yml": `${web}    user: @{A?set it}` },
    "a.yml:4: invalid interpolation format for services.web.user",
  ],
  [
    { "a.yml": `${web}    mem_limit: 1g` },
    "a.yml:4: services.web.mem_limit: Compose file contains",
  ],
  ...[
    ["- user: a", "6: services.web.pre_start.1: a release step needs a command or an image"],
    ["- command: ''", "6: services.web.pre_start.1: a release step needs a command or an image"],
    ["- image: b\n        privileged: true", "7: services.web.pre_start.1.privileged: a release"],
    ["- image: b\n        per_replica: true", "7: services.web.pre_start.1.per_replica: a release"],
    ["- image: B", "6: services.web.pre_start.1.image: invalid image reference"],
    ["- command: a 'b", "6: services.web.pre_start.1.command: "],
    ["- {image: b, volumes: []}", "6: services.web.pre_start.1.volumes: "],
    ["- {image: b, environment: [=1]}", "6: services.web.pre_start.1.environment: a variable"],
    [
      "- image: b\n      ".repeat(20),
      "4: services.web.pre_start: the service has 21 release steps",
    ],
    ["\n    deploy: {mode: global-job}", "4: services.web.pre_start: a job cannot have"],
    [
      "\n    deploy: {labels: ['shoal.pre_start=[]']}",
      "4: services.web.pre_start: the service also",
    ],
    ["\n    post_start: []", "7: services.web.post_start: Compose file contains unsupported"],
    ["\n    pre_stop: []", "7: services.web.pre_stop: Compose file contains unsupported"],
  ].flatMap(([rest, message]) =>
    ["", "\nname: st"].map((name): [Project["files"], string] => [
      { "a.yml": `${web}    pre_start:\n      - command: a\n      ${rest}${name}` },
      `a.yml:${message}`,
    ]),
  ),
  [{ "a.yml": `${web}   user: a` }, "a.yml:4: yaml: line 4"],
  [
    { "a.yml": "services:\n  web:\n    image: A" },
    "a.yml:3: services.web.image: invalid image reference",
  ],
  [{ "a.yml": `${web}secrets:\n  s:\n    file: absent` }, "a.yml:6: secrets.s.file: open"],
  [{ "a.yml": `x-a: &a\n  tty: 5\n${web}    <<: *a` }, "a.yml:2: services.web.tty must be"],
  [
    { "a.yml": `${web}    tty: 5`, "b.yml": `\n${web}    tty: true` },
    "a.yml:4: services.web.tty must be",
  ],
  [{ "a.yml": `${web}    extends: web` }, "a.yml:4: services.web.extends: circular reference"],
  [
    { "a.yml": `${web}    extends: db` },
    'a.yml:4: services.web.extends: cannot extend service "db"',
  ],
  [{ "a.yml": "include:\n  - a.yml" }, "a.yml:2: include.0: circular reference"],
  [{ "a.yml": "include:\n  - absent.yml" }, "a.yml:2: include.0: open"],
  [
    { "a.yml": "include: [c.yml]", "c.yml": `${web}    tty: 5` },
    "c.yml:4: services.web.tty must be",
  ],
])("%j is refused with its line and key", async (files, message) => {
  writeFiles(files);
  await expect(load({ files })).rejects.toThrow(message);
});
