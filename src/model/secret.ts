/** Secrets and configs, which are files that the managers store and tasks read. */
import type { Labels, Stored } from "./stored.ts";

interface FileSpec {
  readonly name: string;
  readonly labels: Labels;
  /** The content, base64-encoded. */
  readonly data: string;
  /**
   * If `golang`, the content is a template that is expanded for each task. If null, it is used
   * unchanged.
   */
  readonly templating: "golang" | null;
}
/**
 * Managers send a secret's data only to nodes with a task that uses it. Those nodes never write it
 * to disk.
 */
export interface Secret extends Stored {
  readonly spec: FileSpec;
  /** Set once newer content has replaced this row. It is the name that the row had until then. */
  readonly contentOf?: string;
  /** The IDs of the contents that `shoal secret update` has withdrawn in favor of this one. */
  readonly replaces?: readonly string[];
}
export interface Config extends Stored {
  readonly spec: FileSpec;
  readonly contentOf?: string;
}
export type SecretSpec = Secret["spec"];
export type ConfigSpec = Config["spec"];
