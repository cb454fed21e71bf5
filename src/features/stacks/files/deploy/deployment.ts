/** Reads the cluster's state for a deploy plan, and executes the plan through the Engine API. */
import type { NetworkJson, ServiceJson } from "../../../../specs/engine-types.ts";
import type { DesiredStack } from "../desired-stack.ts";
import {
  type ClusterState,
  type DeployOptions,
  type DeployStep,
  type ExistingSecretOrConfig,
  type ExternalProblem,
  getImage,
  listDeploySteps,
  listImagesToResolve,
  type PinnedImage,
  planDeploy,
  type SecretOrConfig,
} from "./deploy-plan.ts";
import { describeFailedLookups } from "./kept-pins.ts";

/** The maximum number of concurrent registry lookups. */
const lookupsMax = 8;

export interface DeployRequest {
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: object;
  /** The image whose registry credentials the request may carry. */
  readonly image?: string;
}

/** The connection to the Engine API and to the user, which the CLI and the dashboard provide. */
export interface DeployClient {
  request<T>(method: string, path: string, request?: DeployRequest): Promise<T>;
  /** Returns the HTTP status of an error from `request`, or null if there was no response. */
  getStatus(error: unknown): number | null;
  /** Creates the error that reports a failed deployment. */
  createError(message: string, cause?: unknown): Error;
  /** Throws a better error for these problems than their messages give. `steps` ignores the problems. */
  refuse?(problems: readonly ExternalProblem[], steps: readonly DeployStep[]): Promise<never>;
  progress(message: string): void;
  warn(message: string): void;
}

export class Deployment {
  readonly #client: DeployClient;
  readonly #stack: DesiredStack;
  readonly #options: DeployOptions;

  constructor(client: DeployClient, stack: DesiredStack, options: DeployOptions) {
    this.#client = client;
    this.#stack = stack;
    this.#options = options;
  }

  /**
   * Reads the state and plans the deployment, without changing anything. Throws if the stack cannot
   * be deployed.
   */
  async prepare(): Promise<{
    readonly state: ClusterState;
    readonly steps: readonly DeployStep[];
  }> {
    const objects = {
      ...(await this.#readVersionedObjects()),
      networks: await this.#readNetworks(),
    };
    // Problems are reported before the registry lookups, which can be slow.
    const unresolved = { ...objects, images: new Map() };
    const { problems } = planDeploy(this.#stack, unresolved, this.#options);
    if (problems.length > 0) {
      await this.#client.refuse?.(
        problems,
        listDeploySteps(this.#stack, unresolved, this.#options),
      );
      throw this.#createRefusal(problems);
    }
    const images = listImagesToResolve(this.#stack, objects.services, this.#options);
    const state = { ...objects, ...(await this.#resolveImages(images)) };
    const steps = this.#plan(state);
    const specs = steps.flatMap((step) => (step.kind === "write-service" ? [step.spec] : []));
    for (const warning of describeFailedLookups(specs, state.failedLookups)) {
      this.#client.warn(warning);
    }
    return { state, steps };
  }

  /** Executes the plan for the state that `prepare` returned, and stops at the first error. */
  async execute(state: ClusterState): Promise<void> {
    for (const step of this.#plan(state)) {
      if (step.kind !== "write-service") await this.#executeStep(step);
    }
    // Read the state again. New secrets and configs now have IDs, and renewing a secret or config
    // has updated the services that use it.
    for (const step of this.#plan({ ...state, ...(await this.#readVersionedObjects()) })) {
      if (step.kind === "write-service") await this.#executeStep(step);
    }
  }

  #plan(state: ClusterState): readonly DeployStep[] {
    const { problems, steps } = planDeploy(this.#stack, state, this.#options);
    if (problems.length > 0) throw this.#createRefusal(problems);
    return steps;
  }

  #createRefusal(problems: readonly ExternalProblem[]): Error {
    return this.#client.createError(problems.map(({ message }) => message).join("\n"));
  }

  async #executeStep(step: DeployStep): Promise<void> {
    const { name } = step;
    switch (step.kind) {
      case "remove-service":
        this.#client.progress(`Removing service ${name}`);
        await this.#client.request("DELETE", `/services/${step.id}`);
        return;
      case "create-network":
        return await this.#write("network", name, null, { body: step.body });
      case "write-secret-or-config":
        return await this.#write(step.file, name, step.existing, { body: step.body });
      case "write-service": {
        const { spec, existing } = step;
        if (existing !== null)
          this.#client.progress(`Updating service ${name} (id: ${existing.ID})`);
        return await this.#write("service", name, existing, { body: spec, image: getImage(spec) });
      }
    }
  }

  /** Creates an object, or updates it if it exists. */
  async #write(
    objectType: SecretOrConfig | "network" | "service",
    name: string,
    existing: Pick<ExistingSecretOrConfig, "ID" | "Version"> | null,
    request: DeployRequest,
  ): Promise<void> {
    const client = this.#client;
    if (existing === null) client.progress(`Creating ${objectType} ${name}`);
    const verb = existing === null ? "create" : "update";
    const path =
      existing === null ? `/${objectType}s/create` : `/${objectType}s/${existing.ID}/update`;
    const query = existing === null ? {} : { version: String(existing.Version.Index) };
    const response = await client
      .request<{ Warnings?: readonly string[] | null } | null>("POST", path, { ...request, query })
      .catch((error: Error) => {
        throw client.createError(
          `failed to ${verb} ${objectType} ${name}: ${error.message}`,
          error,
        );
      });
    for (const warning of response?.Warnings ?? []) client.warn(warning);
  }

  /** Reads the objects whose IDs and versions change during a deployment. */
  async #readVersionedObjects(): Promise<Pick<ClusterState, "services" | "files">> {
    const list = async (kind: SecretOrConfig) =>
      this.#stack.usedFileKinds.includes(kind)
        ? await this.#client.request<ExistingSecretOrConfig[]>("GET", `/${kind}s`)
        : [];
    return {
      services: await this.#listByStack<ServiceJson>("/services"),
      files: { secret: await list("secret"), config: await list("config") },
    };
  }

  async #readNetworks(): Promise<ClusterState["networks"]> {
    const stackNetworks = await this.#listByStack<NetworkJson>("/networks");
    const networks = new Map(stackNetworks.map((network) => [network.Name, network]));
    for (const name of this.#stack.externalNetworks) {
      try {
        networks.set(
          name,
          await this.#client.request("GET", `/networks/${encodeURIComponent(name)}`),
        );
      } catch (error) {
        if (this.#client.getStatus(error) !== 404) throw error;
      }
    }
    return networks;
  }

  async #listByStack<T>(path: string): Promise<T[]> {
    const label = { [`com.docker.stack.namespace=${this.#stack.name}`]: true };
    return await this.#client.request("GET", path, {
      query: { filters: JSON.stringify({ label }) },
    });
  }

  async #resolveImages(
    names: readonly string[],
  ): Promise<Required<Pick<ClusterState, "images" | "failedLookups">>> {
    const images = new Map<string, PinnedImage>();
    const failedLookups = new Map<string, string>();
    // The workers share one iterator, so each image is looked up once.
    const queue = names.values();
    const runWorker = async () => {
      for (const image of queue) {
        try {
          images.set(image, await this.#resolveImage(image));
        } catch (error) {
          if (this.#client.getStatus(error) === null) throw error;
          failedLookups.set(image, (error as Error).message);
        }
      }
    };
    await Promise.all(Array.from({ length: lookupsMax }, runWorker));
    return { images, failedLookups };
  }

  async #resolveImage(image: string): Promise<PinnedImage> {
    const { Descriptor, Platforms } = await this.#client.request<{
      readonly Descriptor: { readonly digest: string };
      readonly Platforms?: readonly { readonly architecture: string; readonly os: string }[] | null;
    }>("GET", `/distribution/${image}/json`, { image });
    const platforms = (Platforms ?? []).map(({ architecture, os }) => ({
      ...(architecture && { Architecture: architecture }),
      ...(os && { OS: os }),
    }));
    return { image: `${image}@${Descriptor.digest}`, platforms };
  }
}
