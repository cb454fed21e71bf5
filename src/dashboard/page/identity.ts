/** The signed-in user. The page offers only the actions of the user's role, which the manager enforces. */
import { apiRequest } from "./engine.ts";

export const roles = ["viewer", "operator", "deployer", "admin"] as const;
type Role = (typeof roles)[number];

interface Identity {
  readonly Name: string;
  readonly Role: Role;
  readonly Stacks: readonly string[];
  /** The person who has logged in as the user. */
  readonly Identity?: { readonly Name: string };
}

let identity: Identity | null = null;

/** Reads the user's rights. Call it whenever the stream connects, because a change of rights closes it. */
export async function loadIdentity(): Promise<void> {
  identity = await apiRequest<Identity>("GET", "/shoal/v1/whoami");
}

export function getIdentity(): Identity | null {
  return identity;
}

export function hasRole(required: Role): boolean {
  return identity !== null && roles.indexOf(identity.Role) >= roles.indexOf(required);
}

export function describeIdentity({ Name, Role, Identity }: Identity): string {
  return `${Identity === undefined ? "" : `${Identity.Name} as `}${Name} (${Role})`;
}
