/** Runs the commands of the tutorial as they are written, and compares the output that it shows. */
import { existsSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { checkout, must, type Outcome } from "./command.ts";
import { buildPythonBase, pythonPackages } from "./example-images.ts";
import { ldd } from "./libraries.ts";

const redis = "/usr/bin/redis-server";
export const hasRedis: boolean = existsSync(redis);
export const hasFlask: boolean = ["flask", "redis", "gunicorn", "pip"].every((name) =>
  existsSync(`${pythonPackages}/${name}`),
);
export const exampleUrl = "https://releases.example.com/shoal";

export interface TutorialSetting {
  /** The addresses of the three servers. The first two have the user root, and the third `ubuntu`. They may all be the same. */
  readonly addresses: readonly string[];
  readonly releaseUrl: string;
  /** A folder that the operator can read, for the replacements of the images. */
  readonly imageFolder: string;
  /** Runs a bash script as the operator, always in the same directory. */
  shell(script: string): Promise<Outcome>;
}

interface Step {
  readonly script: string;
  /** Null for an `sh` block. A last line of "..." stands for any further output. */
  readonly output: string | null;
}

/** Returns the text of a page with the example's addresses replaced. */
export async function readPage(
  path: string,
  { addresses, releaseUrl }: Pick<TutorialSetting, "addresses" | "releaseUrl">,
): Promise<string> {
  return (await readFile(join(checkout, path), "utf8"))
    .replaceAll(exampleUrl, releaseUrl)
    .replace(/192\.0\.2\.1([1-3])/g, (_, number) => addresses[number - 1] ?? "");
}

export async function runTutorial(setting: TutorialSetting): Promise<void> {
  const page = await readPage("docs/start/tutorial.md", setting);
  const steps = parseSteps(new Set(setting.addresses).size === 1 ? forOneServer(page) : page);
  expect(steps.length).toBeGreaterThan(15);
  const images = {
    "redis:7": join(setting.imageFolder, "redis.tar"),
    "python:3.13-slim": await buildPythonBase(setting.imageFolder),
  };
  await buildTutorialImage(images["redis:7"]);
  const exports: string[] = [];
  const shell = (script: string) =>
    setting.shell(["set -eo pipefail", ...exports, script].join("\n"));
  for (const { script, output } of steps) {
    const { code, out, err } = await shell(script);
    const context = `${script}\n${out}${err}`;
    // A plan exits with 2 if it has changes.
    expect(code, context).toBe(script.includes("stack plan") ? 2 : 0);
    expect(err, context).not.toMatch(/^\(node:\d+\)/m);
    if (output?.endsWith("...")) expect(out, context).toContain(output.slice(0, -3));
    else if (output !== null) expect(out.trim(), context).toBe(output);
    exports.push(...(script.match(/^(export|cd) .*/gm) ?? []));
    if (!script.includes("context use")) continue;
    // Tests cannot reach a registry. The other nodes copy the images from the first one.
    for (const [name, file] of Object.entries(images)) {
      expect(await shell(`shoal import ${file} ${name}`)).toMatchObject({ code: 0 });
    }
  }
}

function forOneServer(page: string): string {
  return page.replace(/ root@\S+ ubuntu@\S+/, "").replace(/(Ready Active\n)+/, "$1");
}

function parseSteps(page: string): readonly Step[] {
  return [...page.matchAll(/^```(sh|console)\n(.*?)^```$/gms)].flatMap<Step>(
    ([, kind, text = ""]) => {
      if (kind === "sh") return { script: text, output: null };
      return text
        .split(/^\$ /m)
        .slice(1)
        .map((command) => {
          const [script = "", ...lines] = command.trim().split("\n");
          return { script, output: lines.join("\n") };
        });
    },
  );
}

/** Writes a root file system with the host's BusyBox and Redis. */
export async function buildTutorialImage(file: string): Promise<void> {
  const root = await mkdtemp(`${file}.root-`);
  const script = `cd "$0"; chmod 755 .; mkdir -p bin data
cp -L --parents ${redis} /bin/busybox $(${ldd} ${redis} | grep -o '/lib[^ :]*\\.so[^ :]*') .
for applet in $(/bin/busybox --list); do [ -e bin/$applet ] || ln -s busybox bin/$applet; done
tar -cf "$1" .`;
  await must("bash", ["-ec", script, root, file]);
  await rm(root, { recursive: true });
}
