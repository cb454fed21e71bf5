/** Stands in for the commands of the Docker CLI that `shoal` does not have. */
import { writeFileSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import type { EngineClient } from "../../src/cli/client.ts";

type DockerCommand = (client: EngineClient, input: string) => Promise<unknown>;

/** Returns null for a command that `shoal` has. */
export function findDockerCommand([
  kind = "",
  verb,
  ...rest
]: readonly string[]): DockerCommand | null {
  if ((kind === "secret" && verb !== "update") || kind === "config") {
    return async (client, input) => {
      const body = { Name: rest[0], Data: btoa(input) };
      if (verb === "create") await client.json("POST", `/${kind}s/create`, { body });
      else for (const name of rest) await client.json("DELETE", `/${kind}s/${name}`);
    };
  }
  if (kind === "save") {
    const [path = "", names = ""] = rest;
    return async (client) =>
      writeFileSync(
        path,
        await buffer(await client.stream("GET", "/images/get", { query: { names } })),
      );
  }
  // Of all that `docker system prune --all` removes, a simulated node has only the images.
  if (verb === "prune" && rest.includes("--all") && ["image", "system"].includes(kind)) {
    const query = { filters: JSON.stringify({ dangling: ["false"] }) };
    return (client) => client.json("POST", "/images/prune", { query });
  }
  return null;
}
