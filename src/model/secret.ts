/** Secrets and configs: files that the managers keep and tasks read. */
import type { Labels, Stored } from "./stored.ts";

interface FileSpec {
  readonly name: string;
  readonly labels: Labels;
  /** Base64. */
  readonly data: string;
  /** `golang`: the content is a template that each task has expanded for itself. Null: as it is. */
  readonly templating: "golang" | null;
}
/** Its data never leaves the managers but to nodes with a task that uses it, and is never on their disks. */
export interface Secret extends Stored {
  readonly spec: FileSpec;
  /** The name under which this was the content until a newer one took its place; absent: it is not replaced. */
  readonly contentOf?: string;
}
export interface Config extends Stored {
  readonly spec: FileSpec;
  readonly contentOf?: string;
}
export type SecretSpec = Secret["spec"];
export type ConfigSpec = Config["spec"];
