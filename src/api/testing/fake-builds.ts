/** A fake builder for tests. It records its requests and returns fixed results. */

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

/** `record` is called with the name and arguments of each call. */
export function fakeBuilds(record: (name: string, value: unknown) => void): BuildBackend {
  return {
    async build(fullRequest, report) {
      const {
        signal: _signal,
        context,
        args,
        credentials,
        client,
        take: onBuilt,
        ...request
      } = fullRequest;
      if (client !== null && onBuilt !== null)
        return await sessionBuild(record, fullRequest, client, onBuilt, report);
      let bytes = 0;
      for await (const chunk of context) bytes += chunk.byteLength;
      record("builds.build", { ...request, args: [...args], credentials: [...credentials], bytes });
      if (request.dockerfile === "none") {
        throw failure("invalid", "Cannot locate specified Dockerfile: none");
      }
      await report({ text: "Step 1/1 : FROM a\n" });
      if (request.dockerfile === "fails") {
        return { exitCode: 3, message: "a command failed", reason: "exit code: 3" };
      }
      await report({ imageId });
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
      record("builds.prune", { all });
      const removed = (await this.cache()).filter(fits).map(({ id }) => id);
      return { removed, reclaimedBytes: 7 * removed.length };
    },
  };
}

/**
 * Simulates a session build: records the files that the client sends and uses their contents as the
 * image.
 */
async function sessionBuild(
  record: (name: string, value: unknown) => void,
  { dockerfile, args, labels, target }: BuildRequest,
  client: BuildClient,
  onBuilt: (image: BuiltImage) => Promise<void>,
  report: (line: BuildLine) => Promise<void>,
): Promise<BuildOutcome> {
  const names: string[] = [];
  const chunks: Uint8Array[] = [];
  const step = { step: "0", name: "[1/1] COPY . /", error: "" } as const;
  await report({ ...step, state: "running" });
  for await (const file of client.files("context", { paths: [], ignored: [] })) {
    names.push(`${file.path} ${file.mode.toString(8)}`);
    for await (const chunk of file.content()) chunks.push(chunk);
  }
  await report({ outputStep: "0", text: "copied\n", stream: "stdout" });
  const secret = Buffer.from((await client.secret("pw")) ?? "none").toString();
  record("builds.lent", { names, args: [...args], labels, target, secret });
  if (dockerfile === "fails") {
    await report({ ...step, state: "failed", error: "exit code: 3" });
    await report({
      errorLocation: { file: dockerfile, text: "FROM a\nRUN false\n", first: 2, last: 2 },
    });
    return { exitCode: 3, message: "a command failed", reason: "exit code: 3" };
  }
  await report({ ...step, state: "done" });
  async function* bytes() {
    yield* chunks;
  }
  await onBuilt({
    id: imageId,
    async name(tag) {
      record("builds.name", tag);
      return `docker.io/library/${tag}`;
    },
    contentKey: "",
    async keep() {},
    async withFiles() {},
    storeIn: async () => ({ mediaType: "", digest: imageId, size: 0 }),
    rootFilesystem: bytes,
    archive: bytes,
  });
  return { imageId };
}
