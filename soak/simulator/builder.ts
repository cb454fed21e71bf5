/** Stands in for the builder. It knows the instructions of the soak's Dockerfiles, and has no cache. */
import { posix } from "node:path";
import { text } from "node:stream/consumers";
import type { BuildBackend, BuildClient, BuiltImage } from "../../src/backend/builds.ts";
import { CommandFailure } from "../../src/image/builder/report.ts";
import { computeDigest } from "../../src/image/store/content/content-store.ts";
import { present } from "../../src/lib/assert.ts";
import { sleep } from "../../src/lib/clock.ts";
import { failure } from "../../src/lib/errors.ts";
import type { Random } from "../../src/lib/random.ts";
import type { Image } from "../../src/model/image.ts";
import type { ImageDaemon } from "./image-daemon.ts";
import { type Tree, toTar } from "./layers.ts";
import { partly } from "./partly.ts";

const runMsMax = 4_000;
const fileTypeMask = 0o170000;
const regularFile = 0o100000;

export function createBuilder({ store, clock, random }: ImageDaemon): Pick<BuildBackend, "build"> {
  return {
    async build({ client, dockerfile, labels, resolveImage, take, signal }) {
      const source = present(client, "the client of a build on the swarm");
      const instructions = (await readFiles(source, "dockerfile"))[dockerfile] ?? "";
      const context = await readFiles(source, "context");
      const workspace = await store.createWorkspace();
      try {
        const layer: Record<string, string> = {};
        let [base, entrypoint] = [null as Image | null, [] as string[]];
        for (const line of instructions.trim().split("\n")) {
          const [keyword, first = "", second = ""] = line.split(" ");
          if (keyword === "FROM" && first === "scratch") continue;
          if (keyword === "FROM") {
            base = await store.get(await present(resolveImage, "a resolver")(first, null, signal));
            await workspace.useImage(base.id);
          } else if (keyword === "COPY") Object.assign(layer, copy(context, first, second));
          else if (keyword === "ENTRYPOINT") entrypoint = JSON.parse(line.slice(keyword.length));
          else if (keyword === "RUN" && first === "sh") {
            await sleep(clock, random.between(1, runMsMax));
            Object.assign(layer, runScript(`sh ${second}`, layer[second.slice(1)] ?? "", random));
          } else throw failure("not-implemented", `the simulated builder does not know "${line}"`);
        }
        signal.throwIfAborted();
        const changes = Object.entries(labels).map(([name, value]) => `LABEL ${name}=${value}`);
        const id = await (base === null
          ? store.importRoot(toTar(layer), {
              reference: null,
              changes,
              message: "",
              platform: null,
            })
          : store.commit(toTar(layer), {
              parentId: base.id,
              reference: null,
              author: "",
              comment: "",
              createdBy: "",
              run: { ...base.config, entrypoint, labels: { ...base.config.labels, ...labels } },
            }));
        await workspace.useImage(id);
        const inputs = JSON.stringify([base?.id, instructions, context, labels]);
        const contentKey = computeDigest(Buffer.from(inputs));
        await take?.(partly<BuiltImage>({ id, contentKey, keep: () => workspace.keepImage(id) }));
        return { imageId: id };
      } catch (error) {
        if (!(error instanceof CommandFailure)) throw error;
        return { exitCode: error.exitCode, message: error.message, reason: error.reason };
      } finally {
        await workspace.release();
      }
    },
  };
}

async function readFiles(client: BuildClient, directory: string): Promise<Tree> {
  const tree: Record<string, string> = {};
  for await (const { path, mode, content } of client.files(directory, { paths: [], ignored: [] }))
    if ((mode & fileTypeMask) === regularFile) tree[path] = await text(content());
  return tree;
}

/** Copies a directory of the context. */
function copy(context: Tree, from: string, to: string): Tree {
  const files = Object.entries(context).flatMap(([path, content]) => {
    const below = posix.relative(posix.join("/", from), `/${path}`);
    return below.startsWith("..") ? [] : [[posix.join(to, below).slice(1), content]];
  });
  return Object.fromEntries(files);
}

/** Returns the files that the script `app/build` of soak/project.ts writes. */
function runScript(command: string, script: string, random: Random): Tree {
  const exitCode = Number(/^exit (\d+)$/m.exec(script)?.[1] ?? 127);
  if (exitCode !== 0) throw new CommandFailure(command, exitCode);
  return { source: `${/^echo (\S+) >\/source$/m.exec(script)?.[1]}\n`, build: random.id() };
}
