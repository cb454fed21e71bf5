/** The networks, secrets and configs that a stack uses, but does not create. */

import { type Advice, command, named } from "../../../lib/advice.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { stackLabel } from "../../access/model/user.ts";

export type ExternalKind = "network" | "secret" | "config";

export function isExternalKind(kind: string): kind is ExternalKind {
  return kind === "network" || kind === "secret" || kind === "config";
}

/** Returns the command that creates the object. With `stack`, that stack's deployers may run it. */
export function adviseCreation(kind: ExternalKind, name: string, stack?: string): Advice {
  const flags = stack === undefined ? [] : ["--label", `${stackLabel}=${stack}`];
  if (kind === "network") {
    return command("network create", name, { flags: ["--driver", "overlay", ...flags] });
  }
  if (kind === "secret") {
    return command("secret create", name, { flags, rest: [{ placeholder: "FILE" }] });
  }
  // Only the Docker CLI has commands for configs.
  const words = [...flags, name].map(shellQuote).join(" ");
  return { ...named(kind, name), text: `"docker config create ${words} FILE"` };
}
