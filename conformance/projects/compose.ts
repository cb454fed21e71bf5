/** Lets Docker Compose read a file, and create its containers without starting them. */
import { writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { homeOf, runClient } from "../clients/client-run.ts";
import { standIn } from "./sandbox.ts";
import { type Inspected, readContainer, type Settings } from "./settings.ts";

type Definitions = Readonly<Record<string, { name: string; external?: boolean }>>;

/** The parts of the output of `docker compose config` that the comparison needs. */
export interface Project {
  readonly name: string;
  readonly services?: Readonly<Record<string, Readonly<Record<string, unknown>>>>;
  readonly networks?: Definitions;
  readonly volumes?: Definitions;
  readonly secrets?: Definitions;
  readonly configs?: Definitions;
}

function runCompose(node: LoneNode, program: string, file: string, args: readonly string[]) {
  return runClient(node, [
    "env",
    "-C",
    dirname(file),
    `PWD=${dirname(file)}`,
    program,
    "--file",
    file,
    ...args,
  ]);
}

const getLastLine = (text: string) => text.trim().split("\n").at(-1) ?? "";

/** Returns the project, or the error with which Compose refuses the file. */
export async function readProject(
  node: LoneNode,
  program: string,
  file: string,
): Promise<Project | string> {
  const { code, out, err } = await runCompose(node, program, file, ["config", "--format=json"]);
  return code === 0 ? JSON.parse(out) : getLastLine(err);
}

/** Creates the objects that the project expects to exist. */
export async function createExternalObjects(node: LoneNode, project: Project): Promise<void> {
  const bodies = {
    networks: { Driver: "overlay", Attachable: true },
    volumes: {},
    secrets: { Data: "eA==" },
    configs: { Data: "eA==" },
  };
  for (const kind of ["networks", "volumes", "secrets", "configs"] as const) {
    for (const { name, external } of Object.values(project[kind] ?? {})) {
      // An object that cannot be created, or that exists, shows in the result of the plan.
      if (external) await node.call("POST", `/${kind}/create`, { Name: name, ...bodies[kind] });
    }
  }
}

/** Returns the settings of each service's first container, or why there are none. */
export async function createContainers(
  node: LoneNode,
  program: string,
  file: string,
  project: Project,
): Promise<ReadonlyMap<string, Settings> | string> {
  if (
    Object.values(project.services ?? {}).some(
      (service) => service["provider"] ?? service["models"],
    )
  ) {
    return "Compose would run the program of a provider or of a model";
  }
  const override = join(homeOf(node), "override.yaml");
  await writeFile(override, formatOverride(project));
  const args = ["--file", override, "create", "--no-build", "--pull=never"];
  const { code, err } = await runCompose(node, program, file, args);
  if (code !== 0) return getLastLine(err);
  const list = await node.get<{ Id: string }[]>("/containers/json?all=1");
  return readServices(
    await Promise.all(list.map(({ Id }) => node.get<Inspected>(`/containers/${Id}/json`))),
  );
}

/** Replaces every image, and the drivers that would reach for the host's paths and interfaces. */
function formatOverride({ services = {}, networks = {}, volumes = {} }: Project): string {
  const reset = (...keys: string[]) => keys.map((key) => `${key}: !reset null`).join(", ");
  const format = (section: string, names: readonly string[], value: string) =>
    `${section}: {${names.map((name) => `${JSON.stringify(name)}: {${value}}`).join(", ")}}\n`;
  const listOwn = (definitions: Definitions) =>
    Object.keys(definitions).filter((key) => !definitions[key]?.external);
  return [
    format(
      "services",
      Object.keys(services),
      `image: "${standIn.name}", ${reset("build", "platform", "pull_policy")}`,
    ),
    format("networks", listOwn(networks), `labels: {}, ${reset("driver", "driver_opts")}`),
    format("volumes", listOwn(volumes), `labels: {}, ${reset("driver", "driver_opts")}`),
  ].join("");
}

function readServices(containers: readonly Inspected[]): ReadonlyMap<string, Settings> {
  const getLabel = ({ Config }: Inspected, name: string) =>
    Config.Labels[`com.docker.compose.${name}`] ?? "";
  const services = new Map<string, Settings>();
  for (const container of containers.filter((item) => getLabel(item, "container-number") === "1")) {
    const service = getLabel(container, "service");
    const {
      NetworkMode: mode,
      PortBindings: bindings,
      RestartPolicy: restart,
    } = container.HostConfig;
    const settings = readContainer(container);
    settings.set(
      "replicas",
      String(containers.filter((item) => getLabel(item, "service") === service).length),
    );
    const condition = { no: "none", "": "none", "on-failure": "on-failure" }[restart.Name] ?? "any";
    settings.set("restart", `${condition} ${restart.MaximumRetryCount}`);
    for (const [port, hosts] of Object.entries(bindings ?? {})) {
      for (const { HostIp: address, HostPort: published } of hosts) {
        settings.set(
          `port ${published || 0}:${port}`,
          ["", "0.0.0.0", "::"].includes(address) ? "public" : address,
        );
      }
    }
    if (mode.startsWith("container:")) settings.set("network container", "attached");
    for (const [network, { Aliases: aliases }] of Object.entries(
      container.NetworkSettings.Networks,
    )) {
      settings.set(`network ${network}`, "attached");
      const names = [...(aliases ?? []), ...listLinkNames(containers, container, network)];
      for (const name of names.filter(
        (name) => !container.Id.startsWith(name) || name.length < 12,
      )) {
        settings.set(`name ${name} on ${network}`, "resolves");
      }
    }
    services.set(service, settings);
  }
  return services;
}

/** Returns the names under which the `links` of other containers reach `target`. */
function listLinkNames(
  containers: readonly Inspected[],
  target: Inspected,
  network: string,
): string[] {
  return containers
    .flatMap(({ NetworkSettings }) => NetworkSettings.Networks[network]?.Links ?? [])
    .flatMap((link) => {
      const [name, alias = ""] = link.split(":");
      return `/${name}` === target.Name ? alias : [];
    });
}
