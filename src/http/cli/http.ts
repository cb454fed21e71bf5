/** The `shoal http` commands. */
import type { CommandSpec, GroupSpec } from "../../cli/command.ts";
import { httpApiPath } from "../model/status.ts";
import { ls, nodes } from "./list.ts";

const ca: CommandSpec = {
  name: "ca",
  usage: "",
  summary: "Print the certificate of the swarm's own authority for sites",
  arguments: [0, 0],
  run: async ({ cli }) => {
    const path = `${httpApiPath}/ca`;
    const { Certificate } = await cli.engine().json<{ Certificate: string }>("GET", path);
    cli.out.write(`${Certificate.trim()}\n`);
    return 0;
  },
};

export const httpCommands: GroupSpec["commands"] = [ca, ls, nodes];
