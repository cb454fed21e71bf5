/** Removes a stack as `docker stack rm` does: its services, secrets, configs and networks. */
import { type ComponentChild, h } from "preact";
import type { Proposal } from "./dialog.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { errorText, plural } from "./format.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";

/** Services come first, because the other objects cannot be removed while they are in use. */
const kinds = ["service", "secret", "config", "network"] as const;

interface StackObject {
  readonly kind: (typeof kinds)[number];
  readonly id: string;
  readonly name: string;
}
type ObjectJson = { ID: string; Spec: { Name: string } } | { Id: string; Name: string };

export function proposeStackRemoval(name: string, overview: Overview): Proposal {
  return {
    title: `Remove stack ${name}`,
    async prepare() {
      const objects = await listObjects(name);
      if (objects.length === 0) throw new Error(`Nothing found in stack: ${name}`);
      return {
        preview: previewRemoval(name, objects, overview),
        action: "Remove",
        isDangerous: true,
        async run() {
          await removeObjects(objects);
          location.hash = "#/stacks";
        },
      };
    },
  };
}

export async function hasObjects(stack: string): Promise<boolean> {
  return (await listObjects(stack)).length > 0;
}

async function listObjects(stack: string): Promise<readonly StackObject[]> {
  const filters = JSON.stringify({ label: { [`com.docker.stack.namespace=${stack}`]: true } });
  const lists = kinds.map(async (kind) => {
    const rows = await apiRequest<ObjectJson[]>(
      "GET",
      `/${kind}s?${new URLSearchParams({ filters })}`,
    );
    return rows.map((row) =>
      "Id" in row
        ? { kind, id: row.Id, name: row.Name }
        : { kind, id: row.ID, name: row.Spec.Name },
    );
  });
  return (await Promise.all(lists)).flat();
}

function previewRemoval(
  stack: string,
  objects: readonly StackObject[],
  overview: Overview,
): ComponentChild {
  const items = kinds.map((kind) => {
    const names = objects.filter((object) => object.kind === kind).map(({ name }) => name);
    return names.length > 0 && h("li", null, `${plural(names.length, kind)}: ${names.join(", ")}`);
  });
  const volumes = new Set([
    ...Object.values(overview.volumes).flatMap((volume) =>
      volume.stack === stack ? volume.name : [],
    ),
    ...objects.flatMap(({ id }) => overview.services[id]?.volumes ?? []),
  ]);
  const hasSecrets = objects.some(({ kind }) => kind === "secret");
  return [
    h("p", null, "All tasks of the stack stop, and these objects are deleted:"),
    h("ul", null, items),
    warningList([
      "The stack's file and history are deleted too, so this cannot be rolled back.",
      "Files that the tasks have written outside named volumes and bind mounts are lost.",
      ...(hasSecrets ? ["The content of its secrets cannot be recovered."] : []),
    ]),
    h(
      "p",
      null,
      volumes.size === 0
        ? "The stack has no named volumes."
        : `Its volumes keep their data and their backups: ${[...volumes].join(", ")}.`,
    ),
  ];
}

async function removeObjects(objects: readonly StackObject[]): Promise<void> {
  const problems: string[] = [];
  for (const { kind, id, name } of objects) {
    await apiRequest("DELETE", `/${kind}s/${id}`).catch((error: unknown) => {
      // An earlier attempt may have removed the object.
      if (error instanceof ApiError && error.status === 404) return;
      problems.push(`Removing ${kind} ${name} failed: ${errorText(error)}`);
    });
  }
  if (problems.length === 0) return;
  const removed = `${objects.length - problems.length} of ${plural(objects.length, "object")} were removed.`;
  throw new Error([removed, ...problems].join("\n"));
}
