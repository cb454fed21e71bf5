/** `shoal dashboard`: where the dashboard is, with a sign-in. */
import { say } from "../cli.ts";
import type { CommandSpec } from "../command.ts";

export const dashboard: CommandSpec = {
  name: "dashboard",
  usage: "",
  summary: "Print a link that signs a browser in to the dashboard, once",
  arguments: [0, 0],
  flags: [
    {
      name: "sign-out-all",
      kind: "bool",
      help: "End all sign-ins and unused links, on all managers, instead of printing a link",
    },
  ],
  run: async ({ cli, flags }) => {
    if (flags.on("sign-out-all")) {
      await cli.engine().plainJson("DELETE", "/shoal/v1/dashboard/sign-ins");
      say(cli, "All dashboard sign-ins have ended.");
      return 0;
    }
    const { URL } = await cli
      .engine()
      .plainJson<{ URL: string }>("POST", "/shoal/v1/dashboard/link");
    say(cli, URL);
    return 0;
  },
};
