/** Asks the daemon for the IDs and the image digest that the flags of a service refer to. */
import { errorMessage } from "../lib/errors.ts";
import type { NetworkJson, ServiceSpecJson } from "../specs/engine-types.ts";
import { omitEmpty } from "../specs/service-values.ts";
import type { Cli } from "./cli.ts";
import { DaemonError, filterQuery } from "./client.ts";
import type { Flags } from "./flag.ts";
import type { ObjectIds } from "./service-spec.ts";
import { type FileKind, parseFileReference, parseNetwork } from "./service-values.ts";

interface DistributionJson {
  readonly Descriptor: { readonly digest: string };
  readonly Platforms?: readonly { readonly architecture: string; readonly os: string }[] | null;
}

/** Looks up the objects that the flags of `service create` or `service update` name. */
export async function lookUpIds(cli: Cli, flags: Flags): Promise<ObjectIds> {
  const valuesOf = (flag: string): string[] => [...flags.list(flag), ...flags.list(`${flag}-add`)];
  const network = new Map<string, string>();
  const networkNames = valuesOf("network").map((text) => parseNetwork(text).name);
  for (const name of new Set([...flags.list("network-rm"), ...networkNames])) {
    const { Id } = await cli
      .engine()
      .json<NetworkJson>("GET", `/networks/${encodeURIComponent(name)}`, {
        query: { scope: "swarm" },
      });
    network.set(name, Id);
  }
  return {
    network,
    secret: await lookUpFiles(cli, "secret", valuesOf("secret")),
    config: await lookUpFiles(cli, "config", valuesOf("config")),
  };
}

/**
 * Pins the image of the spec to the digest that its tag has now, and limits the service to the
 * platforms of that image. If the image cannot be resolved, it leaves the spec unchanged.
 */
export async function pinImage(
  cli: Cli,
  { TaskTemplate: task }: ServiceSpecJson,
  headers: Readonly<Record<string, string>>,
  failures: Map<string, string>,
): Promise<void> {
  const container = task.ContainerSpec;
  const image = container?.Image ?? "";
  if (container === undefined || /^((sha256:)?[0-9a-f]{64})?$/.test(image)) return;
  const found = await lookUpImage(cli, image, headers, failures);
  if (found === null) return;
  if (!image.includes("@")) container.Image = `${image}@${found.Descriptor.digest}`;
  // Nodes report 32-bit Arm under several names, so Docker does not constrain that architecture.
  const platforms = (found.Platforms ?? []).map(({ architecture, os }) =>
    omitEmpty({ Architecture: architecture.toLowerCase() === "arm" ? "" : architecture, OS: os }),
  );
  if (platforms.length > 0) task.Placement = { ...task.Placement, Platforms: platforms };
}

/** Returns null if the image cannot be resolved, and adds the reason to `failures`. */
export async function lookUpImage(
  cli: Cli,
  image: string,
  headers: Readonly<Record<string, string>>,
  failures: Map<string, string>,
): Promise<DistributionJson | null> {
  try {
    const path = `/distribution/${encodeURI(image).replace(/[?#]/g, encodeURIComponent)}/json`;
    return await cli.engine().json("GET", path, { headers, signal: cli.signal });
  } catch (error) {
    if (!(error instanceof DaemonError)) throw error;
    failures.set(image, errorMessage(error));
    return null;
  }
}

async function lookUpFiles(
  cli: Cli,
  kind: FileKind,
  values: readonly string[],
): Promise<Map<string, string>> {
  if (values.length === 0) return new Map();
  const names = values.map((text) => [parseFileReference(kind, text).source, true] as const);
  const found = await cli
    .engine()
    .json<{ ID: string; Spec: { Name: string } }[]>("GET", `/${kind}s`, {
      query: { filters: filterQuery({ name: Object.fromEntries(names) }) },
    });
  return new Map(found.map(({ ID, Spec }) => [Spec.Name, ID]));
}
