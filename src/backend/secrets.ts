/** The backend contract for secrets and configs. */
import type { Secret, SecretSpec } from "../model/secret.ts";

/** The operations on secrets or configs, which share the same row type. */
export interface SecretBackend {
  list(): Promise<readonly Secret[]>;
  get(reference: string): Promise<Secret>;
  /** Creates the object and returns its ID. */
  create(spec: SecretSpec): Promise<string>;
  /**
   * Updates the labels; nothing else may change. Empty data and a missing template driver mean
   * unchanged.
   */
  update(reference: string, version: number, spec: SecretSpec): Promise<void>;
  remove(reference: string): Promise<void>;
}
