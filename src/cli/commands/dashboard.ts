/** `shoal dashboard` prints a sign-in link for the dashboard. */
import { printLine } from "../cli.ts";
import type { CommandSpec } from "../command.ts";

export const dashboard: CommandSpec = {
  name: "dashboard",
  usage: "",
  summary: "Print a single-use sign-in link for the dashboard",
  arguments: [0, 0],
  flags: [
    {
      name: "sign-out-all",
      kind: "bool",
      help: "Revoke all sign-ins and unused links on all managers instead of printing a link",
    },
  ],
  run: async ({ cli, flags }) => {
    if (flags.isEnabled("sign-out-all")) {
      await cli.engine().unversionedJson("DELETE", "/shoal/v1/dashboard/sign-ins");
      printLine(cli, "All dashboard sign-ins have been revoked.");
      return 0;
    }
    const { URL } = await cli
      .engine()
      .unversionedJson<{ URL: string }>("POST", "/shoal/v1/dashboard/link");
    printLine(cli, URL);
    return 0;
  },
};
