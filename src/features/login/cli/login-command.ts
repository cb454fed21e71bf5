/** Defines `shoal login`. Its code is loaded on demand, so that other commands start faster. */
import type { CommandSpec } from "../../../cli/command.ts";

export const login: CommandSpec = {
  name: "login",
  usage: "[OPTIONS] HOST",
  summary: "Log in to a swarm with OpenID Connect, and use it as the current context",
  arguments: [1, 1],
  flags: [
    {
      name: "ca",
      kind: "list",
      help: "Fingerprint of the swarm's authority for users (sha256:HEX); HOST is then a manager instead of the dashboard's name",
      check: parseFingerprint,
    },
    { name: "user", kind: "string", help: "User to log in as, if the rules of several match" },
  ],
  run: async ({ cli, args: [target = ""], flags }) => {
    const { logIn } = await import("./login.ts");
    const fingerprints = flags.list("ca").map(parseFingerprint);
    await logIn(cli, { target, fingerprints, userName: flags.text("user") });
    return 0;
  },
};

/** It also accepts the form that OpenSSL prints. */
function parseFingerprint(text: string): string {
  const digits = text
    .trim()
    .toLowerCase()
    .replace(/^sha256:/, "")
    .replaceAll(":", "");
  if (/^[0-9a-f]{64}$/.test(digits)) return `sha256:${digits}`;
  throw new Error(
    "expected sha256: and 64 hexadecimal digits, as `shoal issuer inspect NAME` shows them",
  );
}
