/** The contract of the Engine API with registries; a part of backend.ts. */
import type {
  Distribution,
  PullProgress,
  PushedTag,
  RegistryCredentials,
  SearchResult,
} from "../model/registry.ts";

/** Credentials are null where nobody is named. */
export interface RegistryBackend {
  /** Yields docker's lines, the first once the image is found. */
  pull(request: {
    readonly name: string;
    /** A tag or a digest; null with a name that has neither: all tags. */
    readonly tag: string | null;
    /** `linux/arm64`; null: this node's. */
    readonly platform: string | null;
    readonly credentials: RegistryCredentials | null;
    readonly signal: AbortSignal;
    /** If set, the pull changes no name and passes the image ID to this function instead. */
    readonly withoutName?: (imageId: string) => void;
  }): AsyncIterable<PullProgress>;
  /** Yields docker's lines, and what each tag then stands for. */
  push(request: {
    readonly name: string;
    /** Null: all tags. */
    readonly tag: string | null;
    readonly credentials: RegistryCredentials | null;
    readonly signal: AbortSignal;
  }): AsyncIterable<PullProgress | PushedTag>;
  /** Resolves a name in its registry, or to an image that was built or loaded in the swarm. */
  distribution(
    name: string,
    credentials: RegistryCredentials | null,
    signal: AbortSignal,
  ): Promise<Distribution>;
  /** Downloads an HTTP or HTTPS URL through the daemon's proxies. Rejects "invalid" with the reason. */
  download(url: string, signal: AbortSignal): Promise<AsyncIterable<Uint8Array>>;
  /** Answers the token that the registry gives in place of the password, or "". */
  login(credentials: RegistryCredentials, signal: AbortSignal): Promise<string>;
  search(
    term: string,
    limit: number,
    credentials: RegistryCredentials | null,
    signal: AbortSignal,
  ): Promise<readonly SearchResult[]>;
}
