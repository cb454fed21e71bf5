/** Routes for container filesystems: `docker cp`, `diff` and `export`. */

import type { PathStatus } from "../../backend/containers.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { ApiContext } from "../context.ts";
import { formatTime } from "../convert/time.ts";
import { clientSignal, openStream, sendEmpty, sendJson } from "../reply.ts";
import { gatheredBodyStream, getQuery, pathParameter } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

const statusHeader = "x-docker-container-path-stat";
const changeKindCodes = { modified: 0, added: 1, deleted: 2 } as const;
/** A tar archive without entries is two blocks of zeros. */
const emptyArchiveBytes = 1024;

export function containerFileRoutes(routes: RouteTable, context: ApiContext): void {
  const archive = "/containers/:id/archive";

  routes.head(
    archive,
    { action: "export", resource: "container", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { files } = getBackend(request).containers;
      const status = await files.status(
        pathParameter(request, "id"),
        requirePath(getQuery(request).get("path")),
      );
      return sendEmpty(reply.header(statusHeader, writeStatus(status)), 200);
    },
  );

  routes.get(
    archive,
    { action: "export", resource: "container", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { files } = getBackend(request).containers;
      const path = requirePath(getQuery(request).get("path"));
      const copy = await files.read(pathParameter(request, "id"), path);
      const signal = clientSignal(request, reply, context.closing);
      const stream = openStream(
        reply.header(statusHeader, writeStatus(copy.status)),
        "application/x-tar",
        signal,
      );
      try {
        for await (const chunk of copy.archive) {
          await stream.write(chunk);
          if (signal.aborted) break;
        }
        stream.end();
      } catch {
        // Abort the connection, so that a truncated archive does not look complete.
        reply.raw.destroy();
      } finally {
        await copy.close();
      }
      return reply;
    },
  );

  routes.put(
    archive,
    { action: "import", resource: "container", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { files } = getBackend(request).containers;
      const query = getQuery(request);
      const path = requirePath(query.get("path"));
      const body = orEmptyArchive(gatheredBodyStream(request));
      await files.write(pathParameter(request, "id"), path, body, {
        ownedByUser: query.flag("copyUIDGID"),
        replacesOtherTypes: !query.flag("noOverwriteDirNonDir"),
      });
      return sendEmpty(reply, 200);
    },
  );

  routes.get(
    "/containers/:id/export",
    { action: "export", resource: "container", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { files } = getBackend(request).containers;
      const rootArchive = await files.export(pathParameter(request, "id"));
      const signal = clientSignal(request, reply, context.closing);
      const stream = openStream(reply, "application/octet-stream", signal);
      try {
        for await (const chunk of rootArchive) {
          await stream.write(chunk);
          if (signal.aborted) break;
        }
        stream.end();
      } catch {
        // Abort the connection, so that a truncated archive does not look complete.
        reply.raw.destroy();
      }
      return reply;
    },
  );

  routes.get(
    "/containers/:id/changes",
    { action: "inspect", resource: "container", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { files } = getBackend(request).containers;
      const changes = await files.changes(pathParameter(request, "id"));
      return sendJson(
        reply,
        changes.map(({ path, kind }) => ({ Path: path, Kind: changeKindCodes[kind] })),
      );
    },
  );
}

function requirePath(text: string): string {
  if (text === "") throw failure("invalid", "missing path: a path in the container must be given");
  return text;
}

/** Maps the file type bits of stat(2) to those of Go's FileMode. */
const goTypes: ReadonlyMap<number, number> = new Map([
  [0o040000, 2 ** 31],
  [0o120000, 2 ** 27],
  [0o060000, 2 ** 26],
  [0o020000, 2 ** 26 + 2 ** 21],
  [0o010000, 2 ** 25],
]);

/** Encodes Docker's path stat header, which is base64-encoded JSON with a Go file mode. */
function writeStatus({ name, size, mode, modifiedMs, linkTarget }: PathStatus): string {
  const specialModeBits =
    ((mode & 0o4000) === 0 ? 0 : 2 ** 23) +
    ((mode & 0o2000) === 0 ? 0 : 2 ** 22) +
    ((mode & 0o1000) === 0 ? 0 : 2 ** 20);
  const status = {
    name,
    size,
    mode: (goTypes.get(mode & 0o170000) ?? 0) + specialModeBits + (mode & 0o777),
    mtime: formatTime(modifiedMs as InstantMs),
    linkTarget,
  };
  return Buffer.from(JSON.stringify(status)).toString("base64");
}

/** Treats a request without a body as an archive without entries, as dockerd does. */
async function* orEmptyArchive(body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let isEmpty = true;
  for await (const chunk of body) {
    isEmpty = false;
    yield chunk;
  }
  if (isEmpty) yield new Uint8Array(emptyArchiveBytes);
}
