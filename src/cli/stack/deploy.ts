/** Creates what a stack file describes, in the Docker CLI's order: networks, secrets, configs, services. */

import { errorMessage, failure } from "../../lib/errors.ts";
import type {
  NetworkJson,
  ServiceJson,
  ServiceSpecJson,
  Version,
} from "../../specs/engine-types.ts";
import { bodyLabelWarnings } from "../../specs/stack/label-warnings.ts";
import { Part } from "../../specs/stack/part.ts";
import { fileBody, networkBody } from "../../specs/stack/parts.ts";
import { nameOf, networkNames, serviceSpec } from "../../specs/stack/services.ts";
import { externalName, type Stack, stackLabel } from "../../specs/stack/stack.ts";
import { type Cli, say, warn } from "../cli.ts";
import { DaemonError, filterQuery } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { registryAuthHeader } from "../registry-auth.ts";
import { readUserFile } from "../user-file.ts";
import { ImageResolver, type ResolveMode } from "./images.ts";

interface FileRowJson {
  readonly ID: string;
  readonly Version: Version;
  readonly Spec: { readonly Name: string };
}

export interface DeployOptions {
  readonly prune: boolean;
  readonly resolveImage: ResolveMode;
  readonly withRegistryAuth: boolean;
}

/** The secrets or the configs of a stack. */
interface FilePlan {
  readonly kind: "secrets" | "configs";
  /** Those that exist in the swarm. */
  readonly rows: readonly FileRowJson[];
  /** The request bodies of those that the stack creates or updates, by name. */
  readonly bodies: ReadonlyMap<string, object>;
}

export async function deployStack(
  cli: Cli,
  name: string,
  stack: Stack,
  options: DeployOptions,
): Promise<void> {
  const keys = Object.keys(stack.file.services);
  const filters = filterQuery({ label: { [`${stackLabel}=${name}`]: true } });
  const list = async <T>(path: string): Promise<T[]> =>
    await cli.engine().json<T[]>("GET", path, { query: { filters } });

  // Everything is read and checked before the first change, so that a mistake in a file changes nothing.
  const present = await list<ServiceJson>("/services");
  const secrets = await planFiles(cli, stack, "secrets");
  const configs = await planFiles(cli, stack, "configs");
  const expected = { secretIds: expectedIds(secrets), configIds: expectedIds(configs) };
  const headers = keys.map((key) => {
    const image = serviceSpec(stack, key, expected).TaskTemplate.ContainerSpec?.Image ?? "";
    return options.withRegistryAuth ? registryAuthHeader(cli.env, image) : {};
  });
  const networks = await planNetworks(cli, stack, await list<NetworkJson>("/networks"));

  if (options.prune) {
    const kept = new Set(keys.map((key) => stack.scoped(key)));
    for (const service of present.filter(({ Spec }) => !kept.has(Spec.Name ?? ""))) {
      say(cli, `Removing service ${service.Spec.Name}`);
      await cli.engine().json("DELETE", `/services/${service.ID}`);
    }
  }
  for (const [network, body] of networks) {
    say(cli, `Creating network ${network}`);
    await attempt(
      `create network ${network}`,
      cli.engine().json("POST", "/networks/create", { body }),
    );
  }
  const ids = {
    secretIds: await writeFiles(cli, secrets),
    configIds: await writeFiles(cli, configs),
  };
  const resolver = new ImageResolver(cli, options.resolveImage);
  const specs = await Promise.all(
    keys.map((key, index) => {
      const deployed = present.find(({ Spec }) => Spec.Name === stack.scoped(key));
      return resolver.pin(serviceSpec(stack, key, ids), deployed?.Spec, headers[index] ?? {});
    }),
  );
  // A renewed secret or config has updated the services that use it, so their versions are read again.
  const current = await list<ServiceJson>("/services");
  for (const [index, spec] of specs.entries()) {
    const before = current.find(({ Spec }) => Spec.Name === spec.Name);
    await writeService(cli, spec, before, headers[index] ?? {});
  }
}

async function attempt<T>(action: string, request: Promise<T>): Promise<T> {
  try {
    return await request;
  } catch (error) {
    throw failure("invalid", `failed to ${action}: ${errorMessage(error)}`, error);
  }
}

async function writeService(
  cli: Cli,
  spec: ServiceSpecJson,
  before: ServiceJson | undefined,
  headers: Readonly<Record<string, string>>,
): Promise<void> {
  let answer: { readonly Warnings?: readonly string[] | null } | null;
  if (before === undefined) {
    say(cli, `Creating service ${spec.Name}`);
    answer = await attempt(
      `create service ${spec.Name}`,
      cli.engine().json("POST", "/services/create", { body: spec, headers }),
    );
  } else {
    say(cli, `Updating service ${spec.Name} (id: ${before.ID})`);
    // Resetting the counter of `service update --force` would restart the tasks.
    const { ForceUpdate } = before.Spec.TaskTemplate;
    answer = await attempt(
      `update service ${spec.Name}`,
      cli.engine().json("POST", `/services/${before.ID}/update`, {
        query: { version: String(before.Version.Index) },
        body: { ...spec, TaskTemplate: { ...spec.TaskTemplate, ForceUpdate } },
        headers,
      }),
    );
  }
  for (const warning of answer?.Warnings ?? []) warn(cli, escapeLine(warning));
}

/** Checks the external networks, and returns the request bodies of the missing ones by name. */
async function planNetworks(
  cli: Cli,
  stack: Stack,
  present: readonly NetworkJson[],
): Promise<ReadonlyMap<string, object>> {
  const services = new Part(stack.file.services, "services").entries();
  const used = new Set(services.flatMap(([, service]) => networkNames(service)));
  const missing = new Map<string, object>();
  for (const key of [...used].sort()) {
    const network = new Part(stack.file.networks, "networks").at(key);
    const name = nameOf(stack, network, key);
    if (externalName(network, key) !== null) await requireNetwork(cli, name);
    else if (!present.some(({ Name }) => Name === name)) {
      const body = networkBody(stack, network, name);
      for (const warning of bodyLabelWarnings("network", name, body)) warn(cli, warning);
      missing.set(name, body);
    }
  }
  return missing;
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

async function planFiles(cli: Cli, stack: Stack, kind: FilePlan["kind"]): Promise<FilePlan> {
  const defined = new Part(stack.file[kind], kind).entries();
  const bodies = new Map<string, object>();
  for (const [key, file] of defined) {
    if (externalName(file, key) !== null) continue;
    const name = nameOf(stack, file, key);
    const [path, driver] = [file.at("file").text(), file.at("driver").text()];
    if (path === "" && driver === "") throw file.wrong(": specify a file, or set external to true");
    const data = driver === "" ? readUserFile(stack.path(path)).toString("base64") : "";
    bodies.set(name, fileBody(stack, file, name, data));
  }
  const rows =
    defined.length === 0 ? [] : await cli.engine().json<FileRowJson[]>("GET", `/${kind}`);
  return { kind, rows, bodies };
}

/** Returns the names that will exist after the plan is applied, with placeholders as IDs. */
function expectedIds({ rows, bodies }: FilePlan): ReadonlyMap<string, string> {
  return new Map(
    [...rows.map(({ Spec }) => Spec.Name), ...bodies.keys()].map((name) => [name, ""]),
  );
}

/** Applies the plan, and returns the IDs of the swarm's secrets or configs by name. */
async function writeFiles(
  cli: Cli,
  { kind, rows, bodies }: FilePlan,
): Promise<ReadonlyMap<string, string>> {
  const noun = kind === "secrets" ? "secret" : "config";
  for (const [name, body] of bodies) {
    for (const warning of bodyLabelWarnings(noun, name, body)) warn(cli, warning);
    const row = rows.find(({ Spec }) => Spec.Name === name);
    if (row === undefined) {
      say(cli, `Creating ${noun} ${name}`);
      await attempt(
        `create ${noun} ${name}`,
        cli.engine().json("POST", `/${kind}/create`, { body }),
      );
    } else {
      const query = { version: String(row.Version.Index) };
      await attempt(
        `update ${noun} ${name}`,
        cli.engine().json("POST", `/${kind}/${row.ID}/update`, { query, body }),
      );
    }
  }
  // Renewed content gets a new ID.
  const current =
    bodies.size === 0 ? rows : await cli.engine().json<FileRowJson[]>("GET", `/${kind}`);
  return new Map(current.map(({ ID, Spec }) => [Spec.Name, ID]));
}
