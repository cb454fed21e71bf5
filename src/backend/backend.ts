/** The contract of the Engine API with the node behind it, in the model's words. node/ implements it over engine, worker and manager. */

import type { BuildBackend } from "./builds.ts";
import type { ContainerBackend } from "./containers.ts";
import type { ImageBackend } from "./images.ts";
import type { NetworkBackend } from "./networks.ts";
import type { NodeBackend } from "./nodes.ts";
import type { RegistryBackend } from "./registry.ts";
import type { FileBackend } from "./secrets.ts";
import type {
  ElsewhereBackend,
  PlacementBackend,
  ServiceBackend,
  TaskBackend,
} from "./services.ts";
import type { SwarmBackend } from "./swarm.ts";
import type { DashboardBackend, SystemBackend } from "./system.ts";
import type { VolumeBackend } from "./volumes.ts";

/** Everything throws ShoalError with docker's wording; nothing else is thrown but bugs. References are an id, a unique id prefix or a name. */
export interface Backend {
  readonly system: SystemBackend;
  readonly swarm: SwarmBackend;
  readonly nodes: NodeBackend;
  readonly services: ServiceBackend;
  readonly placement: PlacementBackend;
  readonly tasks: TaskBackend;
  readonly networks: NetworkBackend;
  readonly secrets: FileBackend;
  readonly configs: FileBackend;
  readonly images: ImageBackend;
  readonly registry: RegistryBackend;
  readonly builds: BuildBackend;
  readonly containers: ContainerBackend;
  readonly volumes: VolumeBackend;
  readonly elsewhere: ElsewhereBackend;
  readonly dashboard: DashboardBackend;
}
