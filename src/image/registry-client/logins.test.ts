import { expect, test } from "vitest";
import { errorMessage, failure } from "../../lib/errors.ts";
import { readCredentials } from "../../model/registry-auth.ts";
import type { RegistryLoginSpec } from "../../model/registry-login.ts";
import { tryLogins } from "./logins.ts";
import type { Repository } from "./repository.ts";

const aLogin = (stack: string, username: string): RegistryLoginSpec => ({
  host: "registry.example",
  stack,
  source: { kind: "password", username, password: "secret" },
});
const stored = [aLogin("shop", "stack"), aLogin("", "swarm")];

/** Returns the user names that were tried, followed by the error, if any. */
async function pull(own: string, logins: typeof stored | null, accepted: string): Promise<string> {
  const tried: string[] = [];
  await tryLogins(
    {
      credentials: readCredentials({ username: own }),
      findLogins: async () => logins ?? Promise.reject(new Error("no manager")),
      openRepository(credentials) {
        tried.push(credentials?.username ?? "anonymous");
        return { wasRefused: accepted !== "outage" } as Repository;
      },
      signal: new AbortController().signal,
    },
    async () => {
      if (tried.at(-1) !== accepted) throw failure("unauthorized", "failed");
    },
  ).catch((error: unknown) => tried.push(errorMessage(error)));
  return tried.join(", ");
}

test.each<[string, typeof stored | null, string, string]>([
  ["own", stored, "own", "own"],
  ["own", stored, "stack", "own, stack"],
  ["own", stored, "swarm", "own, stack, swarm"],
  ["", stored, "anonymous", "stack, swarm, anonymous"],
  ["own", stored, "outage", "own, failed"],
  ["own", [], "none", "own, failed"],
  ["", [], "none", "anonymous, failed"],
  ["", null, "anonymous", "anonymous"],
  ["", null, "none", "anonymous, waiting for the swarm's registry logins: no manager"],
  [
    "",
    stored.slice(1),
    "none",
    "swarm, anonymous, failed; the registry refused the login of the swarm",
  ],
])("case %#: credentials are tried in order", async (own, logins, accepted, expected) => {
  expect(await pull(own, logins, accepted)).toBe(expected);
});
