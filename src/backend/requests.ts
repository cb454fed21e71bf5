/** The attributes of an API request that access rules evaluate: its caller and its operation. */

import type { User, UserCertificate } from "../features/access/model/user.ts";
import type { Identity } from "../features/login/model/identity.ts";
import type { InstantMs } from "../lib/clock.ts";

/** A task's socket. `nodeId` comes from the node's certificate, and `taskId` is the node's claim. */
export interface TaskCredential {
  readonly kind: "task";
  readonly nodeId: string;
  readonly taskId: string;
}

/** A caller's proof of being a user. It carries no rights, which are read from the user's row. */
export type UserCredential =
  /** A client certificate that the users' certificate authority has signed. */
  | {
      readonly kind: "certificate";
      readonly fingerprint: string;
      readonly userName: string;
      readonly serial: string;
      readonly expiresAt: InstantMs;
    }
  /** A dashboard session, which is valid for as long as the certificate that requested its link, or its login. */
  | { readonly kind: "sign-in"; readonly fingerprint: string }
  | TaskCredential
  /** A client without a user's certificate. */
  | { readonly kind: "untrusted"; readonly reason: string };

/** An authenticated user. */
export interface Principal {
  readonly user: User;
  readonly credential: UserCredential;
  /** Null for a credential that does not depend on a certificate. */
  readonly certificate: UserCertificate | null;
  /** The person or the pipeline, if the credential comes from a login with OpenID Connect. */
  readonly identity?: Identity;
}

/** The origin of a request, as established by the listener that accepted it. */
export type Caller =
  /** A process with permission to open the daemon's Unix socket. */
  | { readonly kind: "unix-socket" }
  /** A TCP client. `commonName` comes from its verified certificate, and is null without TLS. */
  | { readonly kind: "tcp"; readonly address: string; readonly commonName: string | null }
  /** A manager of this swarm, which forwards requests for task containers. */
  | { readonly kind: "manager"; readonly nodeId: string }
  /** A client of the listener for users. */
  | { readonly kind: "user"; readonly address: string; readonly credential: UserCredential }
  /** A task with the label `shoal.api`, whose node forwards its requests to this manager. */
  | { readonly kind: "task"; readonly credential: TaskCredential }
  /** A task of this node with `shoal.api=discover`, after a manager has confirmed its rights. */
  | { readonly kind: "local-discovery"; readonly taskId: string }
  /** A browser that is signed in to the dashboard. Without `credential`, an admin signed it in. */
  | {
      readonly kind: "dashboard";
      readonly signInId: string;
      readonly address: string;
      readonly credential?: UserCredential;
    };

/** Returns the credential of a caller that acts as a user, or null for any other caller. */
export function getCredential(caller: Caller): UserCredential | null {
  return "credential" in caller ? (caller.credential ?? null) : null;
}

export type Resource =
  | "system"
  | "event"
  | "swarm"
  | "join-token"
  | "dashboard"
  | "user"
  /** The caller's own identity. */
  | "self"
  /** A provider of ID tokens. */
  | "issuer"
  | "quota"
  | "alert"
  /** A receiver of alerts. */
  | "receiver"
  | "silence"
  | "audit"
  | "node"
  | "service"
  | "task"
  | "stack"
  | "secret"
  | "config"
  | "network"
  | "volume"
  /** HTTP routes, their certificates and the settings of the proxy. */
  | "http"
  /** The archived logs of tasks. */
  | "log"
  /** The metrics history. */
  | "metric"
  | "container"
  | "exec"
  | "image"
  | "registry"
  | "build"
  | "plugin";

export type Action =
  | "ping"
  | "list"
  | "inspect"
  | "logs"
  | "stats"
  | "watch"
  /** Predicts the effect of a change without making it. */
  | "simulate"
  | "diagnose"
  | "create"
  | "update"
  | "delete"
  | "prune"
  /** Starts, stops, signals or pauses a container, or cancels a build. */
  | "control"
  | "rebalance"
  | "attach"
  | "exec"
  /** Connects to a port of a task. */
  | "forward"
  /** Reads files from a container or an image. */
  | "export"
  /** Writes files to a container, or loads an image. */
  | "import"
  /** Looks up the digest of an image reference. */
  | "resolve"
  | "login"
  /** Changes the node's swarm membership, or handles the swarm's keys. */
  | "administer";

export interface Operation {
  readonly action: Action;
  readonly resource: Resource;
}
