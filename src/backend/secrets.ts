/** The backend contract for secrets and configs. */
import type { Secret, SecretSpec } from "../model/secret.ts";

export interface FileUpdate {
  readonly hasNewContent: boolean;
  /** The names of the services that receive the new content. */
  readonly services: readonly string[];
}

/** The operations on secrets or configs, which share the same row type. */
export interface SecretBackend {
  list(): Promise<readonly Secret[]>;
  get(reference: string): Promise<Secret>;
  /** Creates the object and returns its ID. */
  create(spec: SecretSpec): Promise<string>;
  /**
   * Updates the labels. The content may change only with the renew label or `isRenewalRequested`.
   * Empty data and a missing template driver mean unchanged.
   */
  update(
    reference: string,
    version: number,
    spec: SecretSpec,
    isRenewalRequested?: boolean,
  ): Promise<FileUpdate>;
  remove(reference: string): Promise<void>;
}
