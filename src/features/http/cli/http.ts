/** The `shoal http` commands. */

import type { CommandSpec, GroupSpec } from "../../../cli/command.ts";
import { failure } from "../../../lib/errors.ts";
import { httpApiPath } from "../model/status.ts";
import { ls, nodes } from "./list.ts";
import { logs } from "./logs.ts";
import { renew } from "./renew.ts";

const ca: CommandSpec = {
  name: "ca",
  usage: "",
  summary: "Print the certificate of the swarm's own authority for sites",
  arguments: [0, 0],
  run: async ({ cli }) => {
    const path = `${httpApiPath}/ca`;
    const { Certificate } = await cli.engine().json<{ Certificate: string }>("GET", path);
    if (Certificate === "") {
      throw failure(
        "not-found",
        "the swarm has no certificate authority for sites yet; it is created with the first name that needs it, such as app.localhost or one with shoal.http.tls=internal",
      );
    }
    cli.out.write(`${Certificate.trim()}\n`);
    return 0;
  },
};

export const httpCommands: GroupSpec["commands"] = [ca, logs, ls, nodes, renew];
