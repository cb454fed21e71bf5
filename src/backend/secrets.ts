/** The backend contract for secrets and configs. */
import type { Secret, SecretSpec } from "../model/secret.ts";

/** Secrets, or configs: their rows have one shape. */
export interface FileBackend {
  list(): Promise<readonly Secret[]>;
  get(reference: string): Promise<Secret>;
  /** Answers the id. */
  create(spec: SecretSpec): Promise<string>;
  /** Labels alone may change. Empty data and no template driver stand for what is there. */
  update(reference: string, version: number, spec: SecretSpec): Promise<void>;
  remove(reference: string): Promise<void>;
}
