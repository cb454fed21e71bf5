/** The route for `docker commit`, which creates an image from a container. */

import type { ImageConfig } from "../../model/image.ts";
import { readHealth } from "../convert/container-spec.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { readExposedPorts } from "../convert/port-bindings.ts";
import { sendJson } from "../reply.ts";
import { getQuery, readJson } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function commitRoutes(routes: RouteTable): void {
  routes.post(
    "/commit",
    { action: "export", resource: "container", role: "admin" },
    async (request, reply) => {
      const query = getQuery(request);
      const [repository, tag] = [query.get("repo"), query.get("tag")];
      const id = await getBackend(request).containers.commit(query.get("container"), {
        reference: repository === "" ? null : tag === "" ? repository : `${repository}:${tag}`,
        comment: query.get("comment"),
        author: query.get("author"),
        // Pause the container during the commit unless `pause=false`.
        pause: query.get("pause") === "" || query.flag("pause"),
        changes: query.all("changes"),
        config: readConfig(await readJson(request)),
      });
      return sendJson(reply, { Id: id }, 201);
    },
  );
}

/**
 * Reads the container configuration fields that apply to an image. Returns null if the request has
 * no body.
 */
function readConfig(body: unknown): ImageConfig | null {
  if (body === null || body === undefined) return null;
  const config = GoJsonReader.root(body, "commit", "Config");
  return {
    env: config.strings("Env"),
    entrypoint: config.stringOrStrings("Entrypoint") ?? [],
    command: config.stringOrStrings("Cmd") ?? [],
    workingDir: config.text("WorkingDir"),
    user: config.text("User"),
    labels: config.textMap("Labels"),
    stopSignal: config.textOrNull("StopSignal"),
    exposedPorts: readExposedPorts(config),
    volumes: config.entries("Volumes").map(({ key }) => key),
    health: readHealth(config),
    shell: config.strings("Shell"),
    onBuild: config.strings("OnBuild"),
    argsEscaped: false,
  };
}
