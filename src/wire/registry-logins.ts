/** The messages with which a node requests the registry logins for an image that it has to pull. */
import type { RegistryLoginSpec } from "../model/registry-login.ts";

export interface LoginsRequest {
  /** The image, exactly as the spec of the task or service names it. */
  readonly image: string;
  /** The reason for the pull: a task of the node, or a managed volume that moves to it or has a standby copy there. */
  readonly kind: "task" | "volume";
  readonly id: string;
}

export interface LoginsReply {
  /** The logins in the order in which the node tries them. */
  readonly logins: readonly RegistryLoginSpec[];
}
