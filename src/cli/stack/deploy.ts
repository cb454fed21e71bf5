/** Makes what a stack file describes, in docker's order: networks, secrets, configs, services. */
import { readFileSync } from "node:fs";
import { failure, messageOf } from "../../lib/errors.ts";
import type {
  NetworkJson,
  ServiceJson,
  ServiceSpecJson,
  Version,
} from "../../specs/engine-types.ts";
import { compact } from "../../specs/service-values.ts";
import { Part } from "../../specs/stack/part.ts";
import { fileBody, networkBody } from "../../specs/stack/parts.ts";
import { nameOf, networkNames, serviceSpec } from "../../specs/stack/services.ts";
import { externalName, type Stack, stackLabel } from "../../specs/stack/stack.ts";
import { type Cli, say, warn } from "../cli.ts";
import { DaemonError, filterQuery } from "../client.ts";
import { readEnvFile } from "../env-file.ts";
import { taggedImage } from "../service-spec.ts";

interface FileRowJson {
  readonly ID: string;
  readonly Version: Version;
  readonly Spec: { readonly Name: string };
}

export async function deployStack(
  cli: Cli,
  name: string,
  stack: Stack,
  options: { readonly prune: boolean },
): Promise<void> {
  const services = new Part(stack.file.services, "services").entries();
  const filters = filterQuery({ label: { [`${stackLabel}=${name}`]: true } });
  const list = async <T>(path: string): Promise<T[]> =>
    await cli.engine().json<T[]>("GET", path, { query: { filters } });
  const present = await list<ServiceJson>("/services");
  if (options.prune) {
    const kept = new Set(services.map(([key]) => stack.scoped(key)));
    for (const service of present.filter(({ Spec }) => !kept.has(Spec.Name ?? ""))) {
      say(cli, `Removing service ${service.Spec.Name}`);
      await cli.engine().json("DELETE", `/services/${service.ID}`);
    }
  }
  await makeNetworks(cli, stack, services, await list<NetworkJson>("/networks"));
  const secretIds = await makeFiles(cli, stack, "secrets");
  const configIds = await makeFiles(cli, stack, "configs");
  // All are read before the first is written: a mistake in the last one leaves nothing half deployed.
  const specs = services.map(([key, service]) => {
    const fileEnvironment = service
      .at("env_file")
      .texts()
      .flatMap((path) => readEnvFile(stack.path(path)));
    return serviceSpec(stack, key, { fileEnvironment, secretIds, configIds });
  });
  // Read again: those that use a secret or config with new content have followed it.
  const now = await list<ServiceJson>("/services");
  for (const spec of specs) {
    const before = now.find(({ Spec }) => Spec.Name === spec.Name);
    await writeService(cli, await withDigest(cli, spec), before);
  }
}

async function writeService(
  cli: Cli,
  spec: ServiceSpecJson,
  before: ServiceJson | undefined,
): Promise<void> {
  const doing = before === undefined ? "create" : "update";
  try {
    if (before === undefined) {
      say(cli, `Creating service ${spec.Name}`);
      await cli.engine().json("POST", "/services/create", { body: spec });
      return;
    }
    say(cli, `Updating service ${spec.Name} (id: ${before.ID})`);
    // The file knows nothing of earlier uses of `service update --force`.
    const { ForceUpdate } = before.Spec.TaskTemplate;
    await cli.engine().json("POST", `/services/${before.ID}/update`, {
      query: { version: String(before.Version.Index) },
      body: { ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate } },
    });
  } catch (error) {
    throw failure("invalid", `failed to ${doing} service ${spec.Name}: ${messageOf(error)}`, error);
  }
}

/** The spec with the digest of its image, so that all nodes run the same one. */
async function withDigest(cli: Cli, spec: ServiceSpecJson): Promise<ServiceSpecJson> {
  const template = spec.TaskTemplate;
  const image = taggedImage(template.ContainerSpec?.Image ?? "");
  if (image.includes("@")) return spec;
  try {
    const found = await cli.engine().json<{
      readonly Descriptor: { readonly digest: string };
      readonly Platforms?: readonly { readonly architecture: string; readonly os: string }[] | null;
    }>("GET", `/distribution/${image}/json`);
    const platforms = (found.Platforms ?? []).map(({ architecture, os }) =>
      compact({ Architecture: architecture, OS: os }),
    );
    return {
      ...spec,
      TaskTemplate: {
        ...template,
        ContainerSpec: { ...template.ContainerSpec, Image: `${image}@${found.Descriptor.digest}` },
        Placement: {
          ...template.Placement,
          ...(platforms.length > 0 && { Platforms: platforms }),
        },
      },
    };
  } catch (error) {
    // The managers know it, or say in the tasks why it cannot be had.
    if (!(error instanceof DaemonError)) throw error;
    return {
      ...spec,
      TaskTemplate: { ...template, ContainerSpec: { ...template.ContainerSpec, Image: image } },
    };
  }
}

async function makeNetworks(
  cli: Cli,
  stack: Stack,
  services: readonly (readonly [string, Part])[],
  present: readonly NetworkJson[],
): Promise<void> {
  const used = new Set(services.flatMap(([, service]) => networkNames(service)));
  for (const key of [...used].sort()) {
    const network = new Part(stack.file.networks, "networks").at(key);
    const name = nameOf(stack, network, key);
    if (externalName(network, key) !== null) await requireNetwork(cli, name);
    else if (!present.some(({ Name }) => Name === name)) {
      say(cli, `Creating network ${name}`);
      await cli
        .engine()
        .json("POST", "/networks/create", { body: networkBody(stack, network, name) });
    }
  }
}

async function requireNetwork(cli: Cli, name: string): Promise<void> {
  // Each node has these.
  if (["host", "bridge", "none"].includes(name)) return;
  const path = `/networks/${encodeURIComponent(name)}`;
  const found = await cli
    .engine()
    .json<NetworkJson>("GET", path)
    .catch((error: unknown) => {
      if (error instanceof DaemonError && error.status === 404) return null;
      throw error;
    });
  const declared = `network ${JSON.stringify(name)} is declared as external, but`;
  if (found === null) {
    throw failure(
      "invalid",
      `${declared} could not be found. You need to create a swarm-scoped network before the stack is deployed`,
    );
  }
  if (found.Scope !== "swarm") {
    const scope = JSON.stringify(found.Scope);
    throw failure(
      "invalid",
      `${declared} it is not in the right scope: ${scope} instead of "swarm"`,
    );
  }
}

/** Makes the secrets or configs of the file that are not there. Answers the ids of all that are in the swarm, by name. */
async function makeFiles(
  cli: Cli,
  stack: Stack,
  kind: "secrets" | "configs",
): Promise<ReadonlyMap<string, string>> {
  const defined = new Part(stack.file[kind], kind).entries();
  if (defined.length === 0) return new Map();
  const noun = kind.slice(0, -1);
  const list = async () => await cli.engine().json<FileRowJson[]>("GET", `/${kind}`);
  const rows = await list();
  for (const [key, file] of defined) {
    if (externalName(file, key) !== null) continue;
    const name = nameOf(stack, file, key);
    const body = fileBody(stack, file, name, readData(stack.path(file.at("file").text())));
    const row = rows.find(({ Spec }) => Spec.Name === name);
    try {
      if (row === undefined) {
        say(cli, `Creating ${noun} ${name}`);
        await cli.engine().json("POST", `/${kind}/create`, { body });
      } else {
        const query = { version: String(row.Version.Index) };
        await cli.engine().json("POST", `/${kind}/${row.ID}/update`, { query, body });
      }
    } catch (error) {
      const doing = row === undefined ? "create" : "update";
      throw failure("invalid", `failed to ${doing} ${noun} ${name}: ${messageOf(error)}`, error);
    }
  }
  // New content has an id of its own.
  return new Map((await list()).map(({ ID, Spec }) => [Spec.Name, ID]));
}

function readData(path: string): string {
  try {
    return readFileSync(path).toString("base64");
  } catch (error) {
    throw failure("invalid", `open ${path}: ${messageOf(error)}`, error);
  }
}

/** Says what of the file does nothing in a swarm. */
export function warnOfIgnored(cli: Cli, ignored: readonly string[]): void {
  if (ignored.length > 0) warn(cli, `Ignoring unsupported options: ${ignored.join(", ")}\n`);
}
