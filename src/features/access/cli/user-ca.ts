/** `shoal user ca` shows and rotates the certificate authority for users. */

import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { failure } from "../../../lib/errors.ts";
import { getFingerprint } from "../node/adapters/fingerprint.ts";

interface OldCertificateJson {
  readonly User: string;
  readonly Role: string;
  readonly Serial: string;
  readonly ExpiresAt: string;
}
interface AuthorityJson {
  readonly Certificate: string;
  readonly NextCertificate: string | null;
  readonly OldCertificates: readonly OldCertificateJson[];
}

const authorityPath = "/shoal/v1/user-ca";

export const userCa: CommandSpec = {
  name: "ca",
  usage: "[OPTIONS]",
  summary: "Display or rotate the certificate authority for users",
  arguments: [0, 0],
  flags: [
    {
      name: "finish",
      kind: "bool",
      help: "Finish the rotation and stop trusting the old authority",
    },
    {
      name: "force",
      kind: "bool",
      help: "With --finish, revoke the valid certificates of the old authority",
    },
    {
      name: "rotate",
      kind: "bool",
      help: "Start a rotation; existing contexts keep working until it is finished",
    },
  ],
  run: async ({ cli, flags }) => {
    const [rotates, finishes] = [flags.isEnabled("rotate"), flags.isEnabled("finish")];
    if (rotates && finishes) {
      throw failure(
        "invalid",
        "--rotate and --finish are separate steps; issue new contexts between them",
      );
    }
    if (flags.isEnabled("force") && !finishes)
      throw failure("invalid", "--force requires --finish");
    if (finishes) return await finish(cli, flags.isEnabled("force"));
    if (rotates) await cli.engine().json("POST", `${authorityPath}/rotate`);
    const authority = await cli.engine().json<AuthorityJson>("GET", authorityPath);
    cli.out.write(authority.Certificate + (authority.NextCertificate ?? ""));
    if (authority.NextCertificate === null) return 0;
    warn(cli, "A rotation is in progress. New contexts are signed by the new authority.");
    for (const old of authority.OldCertificates) {
      warn(
        cli,
        `User ${old.User} (${old.Role}) has the old certificate ${old.Serial}, which expires at ${old.ExpiresAt}.`,
      );
    }
    warn(
      cli,
      `If a pipeline runs \`shoal login --ca\`, add --ca ${getFingerprint(authority.NextCertificate)} to that command before you finish.`,
    );
    const replace = "Replace these contexts with `shoal user context NAME`. ";
    warn(
      cli,
      `${authority.OldCertificates.length > 0 ? replace : ""}To finish, run \`shoal user ca --finish\`.`,
    );
    return 0;
  },
};

async function finish(cli: Cli, isForced: boolean): Promise<number> {
  const { Revoked } = await cli
    .engine()
    .json<{ Revoked: OldCertificateJson[] }>("POST", `${authorityPath}/finish`, {
      query: { force: isForced ? "1" : null },
    });
  for (const { User, Serial } of Revoked)
    printLine(cli, `Revoked certificate ${Serial} of user ${User}.`);
  printLine(cli, "The rotation is finished. The old authority is no longer trusted.");
  return 0;
}
