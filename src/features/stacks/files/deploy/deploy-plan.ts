/**
 * Computes the steps that deploy a stack, from the stack and the state of the cluster. The CLI and
 * the dashboard's page both use it. The page loads this file directly, so it imports only types and
 * the files beside it.
 */
import type {
  Platform,
  ServiceJson,
  ServiceSpecJson,
  Version,
} from "../../../../specs/engine-types.ts";
import type { DesiredStack } from "../desired-stack.ts";
import { type FailedLookups, keepPins } from "./kept-pins.ts";
import { getStepImages, isTag, withStepImages } from "./step-images.ts";

/** The values of `--resolve-image`, which controls when an image's digest is looked up. */
export const resolveModes = ["always", "changed", "never"] as const;

export interface DeployOptions {
  /** Removes the stack's services that the file no longer defines. */
  readonly prune: boolean;
  /**
   * `unless-unpinned` is like `always`, except that a service which runs the file's tag without a
   * digest keeps doing so, because adding the digest would replace its tasks.
   */
  readonly resolveImage: (typeof resolveModes)[number] | "unless-unpinned";
}

export type SecretOrConfig = "secret" | "config";

export interface ExistingSecretOrConfig {
  readonly ID: string;
  readonly Version: Version;
  readonly Spec: { readonly Name: string };
}

export interface PinnedImage {
  readonly image: string;
  readonly platforms: readonly Platform[];
}

export interface ClusterState {
  /** The services that carry the stack's label. */
  readonly services: readonly ServiceJson[];
  /** The networks that carry the stack's label, and its external networks that exist. */
  readonly networks: ReadonlyMap<string, { readonly Id: string; readonly Scope: string }>;
  readonly files: Readonly<Record<SecretOrConfig, readonly ExistingSecretOrConfig[]>>;
  /** The lookup results for the images that `listImagesToResolve` returns. */
  readonly images: ReadonlyMap<string, PinnedImage>;
  readonly failedLookups?: FailedLookups;
}

export type DeployStep =
  | { readonly kind: "remove-service"; readonly name: string; readonly id: string }
  | { readonly kind: "create-network"; readonly name: string; readonly body: object }
  /**
   * Creates or updates a secret or config. If its content has changed, the manager either renews it
   * or rejects the update.
   */
  | {
      readonly kind: "write-secret-or-config";
      readonly file: SecretOrConfig;
      readonly name: string;
      readonly body: object;
      readonly existing: ExistingSecretOrConfig | null;
    }
  | {
      readonly kind: "write-service";
      readonly name: string;
      readonly spec: ServiceSpecJson;
      readonly existing: ServiceJson | null;
    };

/** An external object that the stack cannot use. */
export interface ExternalProblem {
  readonly kind: SecretOrConfig | "network";
  readonly name: string;
  /** True if the name belongs to a network of one node. */
  readonly isLocal: boolean;
  readonly message: string;
}

export interface DeployPlan {
  /** The reasons why the stack cannot be deployed. There are no steps if there is a problem. */
  readonly problems: readonly ExternalProblem[];
  readonly steps: readonly DeployStep[];
}

const imageLabel = "com.docker.stack.image";

/** Orders the steps as the Docker CLI does: removals, networks, secrets, configs and services. */
export function planDeploy(
  stack: DesiredStack,
  state: ClusterState,
  options: DeployOptions,
): DeployPlan {
  const problems = [...findMissingFiles(stack, state), ...findNetworkProblems(stack, state)];
  if (problems.length > 0) return { problems, steps: [] };
  return { problems, steps: listDeploySteps(stack, state, options) };
}

/** A secret or config that does not exist has no ID in the steps. */
export function listDeploySteps(
  stack: DesiredStack,
  state: ClusterState,
  options: DeployOptions,
): readonly DeployStep[] {
  const steps: DeployStep[] = [];
  for (const { ID: id, Spec } of options.prune ? state.services : []) {
    if (stack.services.some(({ Name }) => Name === Spec.Name)) continue;
    steps.push({ kind: "remove-service", name: Spec.Name ?? "", id });
  }
  for (const { name, body } of stack.networks) {
    if (!state.networks.has(name)) steps.push({ kind: "create-network", name, body });
  }
  for (const { kind: file, name, body } of stack.files) {
    const existing = findFile(state, file, name) ?? null;
    steps.push({ kind: "write-secret-or-config", file, name, body, existing });
  }
  for (const desired of stack.services) {
    const existing = findService(state.services, desired);
    const complete = completeSpec(desired, existing, state, selectOptions(stack, desired, options));
    const spec = keepPins(complete, existing?.Spec, state.failedLookups ?? new Map());
    steps.push({ kind: "write-service", name: desired.Name ?? "", spec, existing });
  }
  return steps;
}

/** Returns the body for the manager's routes that plan and deploy a whole stack. */
export function toStackRequest(
  stack: DesiredStack,
  steps: readonly DeployStep[],
  prune: boolean,
): { readonly Services: readonly ServiceSpecJson[]; readonly [field: string]: unknown } {
  const listFiles = (kind: SecretOrConfig) =>
    stack.files.filter((file) => file.kind === kind).map(({ body }) => body);
  return {
    Networks: stack.networks.map(({ body }) => body),
    Secrets: listFiles("secret"),
    Configs: listFiles("config"),
    Services: steps.flatMap((step) => (step.kind === "write-service" ? [step.spec] : [])),
    Prune: prune,
  };
}

/** Adds what only a plan reads to the result of `toStackRequest`. */
export function toPlanRequest({ servicesWithDependsOn }: DesiredStack, request: object): object {
  if (servicesWithDependsOn.length === 0) return request;
  return { ...request, ServicesWithDependsOn: servicesWithDependsOn };
}

/** Returns the images whose digests must be looked up before the deployment is planned. */
export function listImagesToResolve(
  stack: DesiredStack,
  services: ClusterState["services"],
  options: DeployOptions,
): readonly string[] {
  if (options.resolveImage === "never") return [];
  const images = stack.services.flatMap((spec) => {
    const existing = findService(services, spec);
    const own = selectOptions(stack, spec, options);
    return [
      ...(keepsPinnedImage(spec, existing, own) ? [] : [getImage(spec)]),
      ...getStepImages(spec).filter(
        (image) => isTag(image) && findKeptStepImage(image, existing, own) === undefined,
      ),
    ];
  });
  return [...new Set(images)].filter((image) => !image.includes("@"));
}

function selectOptions(
  stack: DesiredStack,
  { Name = "" }: ServiceSpecJson,
  options: DeployOptions,
): DeployOptions {
  return stack.keptImages?.includes(Name) ? { ...options, resolveImage: "changed" } : options;
}

function findMissingFiles(stack: DesiredStack, state: ClusterState): ExternalProblem[] {
  return stack.services.flatMap(({ Name, TaskTemplate: { ContainerSpec: container } }) => {
    const references = [
      ...(container?.Secrets ?? []).map(({ SecretName }) => ["secret", SecretName] as const),
      ...(container?.Configs ?? []).map(({ ConfigName }) => ["config", ConfigName] as const),
    ];
    return references
      .filter(([kind, name]) => findFile(state, kind, name) === undefined)
      .filter(
        ([kind, name]) => !stack.files.some((file) => file.kind === kind && file.name === name),
      )
      .map(([kind, name]) => ({
        kind,
        name,
        isLocal: false,
        message: `service ${Name}: ${kind} not found: ${name}`,
      }));
  });
}

function findNetworkProblems(stack: DesiredStack, state: ClusterState): ExternalProblem[] {
  return stack.externalNetworks.flatMap((name) => {
    const scope = state.networks.get(name)?.Scope;
    if (scope === "swarm") return [];
    const prefix = `network ${JSON.stringify(name)} is declared as external, but`;
    const message =
      scope === undefined
        ? `${prefix} could not be found. You need to create a swarm-scoped network before the stack is deployed`
        : `${prefix} it is not in the right scope: ${JSON.stringify(scope)} instead of "swarm"`;
    return { kind: "network", name, isLocal: scope !== undefined, message };
  });
}

/**
 * Adds the values that are not in the stack file: the pinned images, and the IDs of secrets and
 * configs.
 */
function completeSpec(
  spec: ServiceSpecJson,
  existing: ServiceJson | null,
  state: ClusterState,
  options: DeployOptions,
): ServiceSpecJson {
  const template = spec.TaskTemplate;
  const { Secrets: secrets, Configs: configs } = template.ContainerSpec ?? {};
  const { image, platforms } =
    existing !== null && keepsPinnedImage(spec, existing, options)
      ? {
          image: getImage(existing.Spec),
          platforms: existing.Spec.TaskTemplate.Placement?.Platforms ?? [],
        }
      : (state.images.get(getImage(spec)) ?? { image: getImage(spec), platforms: [] });
  const findId = (kind: SecretOrConfig, name: string) => findFile(state, kind, name)?.ID ?? "";
  const pinStepImage = (name: string) =>
    findKeptStepImage(name, existing, options) ?? state.images.get(name)?.image ?? name;
  return {
    ...withStepImages(spec, pinStepImage),
    TaskTemplate: {
      ...template,
      ContainerSpec: {
        ...template.ContainerSpec,
        Image: image,
        ...(secrets && {
          Secrets: secrets.map((reference) => ({
            ...reference,
            SecretID: findId("secret", reference.SecretName),
          })),
        }),
        ...(configs && {
          Configs: configs.map((reference) => ({
            ...reference,
            ConfigID: findId("config", reference.ConfigName),
          })),
        }),
      },
      Placement: {
        ...(platforms.length > 0 && { Platforms: [...platforms] }),
        ...template.Placement,
      },
      // Resetting the counter of `service update --force` would restart the tasks.
      ForceUpdate: (existing?.Spec ?? spec).TaskTemplate.ForceUpdate,
    },
  };
}

/**
 * Returns true if the service keeps its image reference because the image in the stack file has not
 * changed.
 */
function keepsPinnedImage(
  spec: ServiceSpecJson,
  existing: ServiceJson | null,
  { resolveImage }: DeployOptions,
): boolean {
  if (existing === null || resolveImage === "always") return false;
  // A built image has a new digest under the same name.
  if (getImage(spec).includes("@") && !spec.Labels?.[imageLabel]?.includes("@")) return false;
  if (resolveImage === "unless-unpinned") {
    const image = getImage(existing.Spec);
    return !image.includes("@") && [image, `${image}:latest`].includes(getImage(spec));
  }
  return existing.Spec.Labels?.[imageLabel] === spec.Labels?.[imageLabel];
}

/** Returns the reference that a release step keeps, by the rules of `keepsPinnedImage`. */
function findKeptStepImage(
  image: string,
  existing: ServiceJson | null,
  { resolveImage }: DeployOptions,
): string | undefined {
  if (existing === null || resolveImage === "always") return undefined;
  const keepsDigest = resolveImage !== "unless-unpinned";
  return getStepImages(existing.Spec).find(
    (stored) => stored === image || (keepsDigest && stored.startsWith(`${image}@`)),
  );
}

export function getImage(spec: ServiceSpecJson): string {
  return spec.TaskTemplate.ContainerSpec?.Image ?? "";
}

function findService(services: ClusterState["services"], { Name }: ServiceSpecJson) {
  return services.find(({ Spec }) => Spec.Name === Name) ?? null;
}

function findFile(
  state: ClusterState,
  kind: SecretOrConfig,
  name: string,
): ExistingSecretOrConfig | undefined {
  return state.files[kind].find(({ Spec }) => Spec.Name === name);
}
