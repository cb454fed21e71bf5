/** For tests: a builder that makes nothing, and tells what it was asked. */

import type {
  BuildBackend,
  BuildClient,
  BuildLine,
  BuildOutcome,
  BuildRequest,
  BuiltImage,
} from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";

const imageId = `sha256:${"b".repeat(64)}`;

/** `did` keeps what was asked. */
export function fakeBuilds(did: (name: string, value: unknown) => void): BuildBackend {
  return {
    async build(asked, tell) {
      const { signal: _signal, context, args, credentials, client, take, ...request } = asked;
      if (client !== null && take !== null) return await lentBuild(did, asked, client, take, tell);
      let bytes = 0;
      for await (const chunk of context) bytes += chunk.byteLength;
      did("builds.build", { ...request, args: [...args], credentials: [...credentials], bytes });
      if (request.dockerfile === "none") {
        throw failure("invalid", "Cannot locate specified Dockerfile: none");
      }
      await tell({ text: "Step 1/1 : FROM a\n" });
      if (request.dockerfile === "fails") {
        return { exitCode: 3, message: "a command failed", reason: "exit code: 3" };
      }
      await tell({ imageId });
      return { imageId };
    },
    async check({ dockerfile }) {
      return { file: dockerfile, text: "FROM a\n", advice: [], error: null };
    },
    async describe() {
      const lines = { first: 1, last: 1 };
      const target = { name: "", isDefault: true, description: "", base: "a", platform: null };
      const outline = { name: "", description: "", args: [], secrets: [], agents: [] };
      return { text: "FROM a\n", targets: [{ ...target, ...lines }], outline };
    },
    async cache() {
      return [
        {
          id: "c".repeat(64),
          description: "RUN true",
          sizeBytes: 7,
          createdAtMs: 0,
          lastUsedAtMs: 1_000,
          uses: 2,
          inUse: true,
        },
      ];
    },
    async prune({ all, fits }) {
      did("builds.prune", { all });
      const removed = (await this.cache()).filter(fits).map(({ id }) => id);
      return { removed, reclaimedBytes: 7 * removed.length };
    },
  };
}

/** Tells the files that the client sends, and makes an image of their bytes. */
async function lentBuild(
  did: (name: string, value: unknown) => void,
  { dockerfile, args, labels, target }: BuildRequest,
  client: BuildClient,
  take: (image: BuiltImage) => Promise<void>,
  tell: (line: BuildLine) => Promise<void>,
): Promise<BuildOutcome> {
  const names: string[] = [];
  const chunks: Uint8Array[] = [];
  const step = { step: "0", name: "[1/1] COPY . /", error: "" } as const;
  await tell({ ...step, state: "running" });
  for await (const file of client.files("context", { paths: [], ignored: [] })) {
    names.push(`${file.path} ${file.mode.toString(8)}`);
    for await (const chunk of file.content()) chunks.push(chunk);
  }
  await tell({ by: "0", text: "copied\n", stream: "stdout" });
  const secret = Buffer.from((await client.secret("pw")) ?? "none").toString();
  did("builds.lent", { names, args: [...args], labels, target, secret });
  if (dockerfile === "fails") {
    await tell({ ...step, state: "failed", error: "exit code: 3" });
    await tell({ place: { file: dockerfile, text: "FROM a\nRUN false\n", first: 2, last: 2 } });
    return { exitCode: 3, message: "a command failed", reason: "exit code: 3" };
  }
  await tell({ ...step, state: "done" });
  async function* bytes() {
    yield* chunks;
  }
  await take({
    id: imageId,
    async name(tag) {
      did("builds.name", tag);
      return `docker.io/library/${tag}`;
    },
    async keep() {},
    async withFiles() {},
    storeIn: async () => ({ mediaType: "", digest: imageId, size: 0 }),
    root: bytes,
    archive: bytes,
  });
  return { imageId };
}
