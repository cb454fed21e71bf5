/** `shoal doctor`: checks the host on which it runs. */
import { hostname } from "node:os";
import { failure } from "../../lib/errors.ts";
import { printLine, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { hostDoctorJson, hostDoctorText } from "../output/host-doctor.ts";

export const doctor: CommandSpec = {
  name: "doctor",
  usage: "[OPTIONS]",
  summary: "Check that this host can run Shoal, and print a remedy for each problem",
  arguments: [0, 0],
  flags: [
    {
      name: "config-file",
      kind: "string",
      help: "Daemon configuration file to check, instead of the daemon's current settings",
    },
    {
      name: "data-root",
      kind: "string",
      help: "Data root to check, instead of the configured one",
    },
    { name: "format", kind: "string", help: "Print all checks as JSON with 'json'" },
    { name: "verbose", short: "v", kind: "bool", help: "Also show the checks that passed" },
  ],
  run: async ({ cli, flags }) => {
    const format = flags.text("format");
    if (format !== null && format !== "json") {
      throw failure("invalid", `invalid --format "${format}": the only supported format is json`);
    }
    if (cli.hasHostFlag?.()) {
      throw failure(
        "invalid",
        "shoal doctor checks only the host on which it runs: remove --host or --context, and run it on that host",
      );
    }
    const context = cli.selectedContext?.() ?? null;
    if (context !== null) {
      warn(
        cli,
        `Warning: This checks ${hostname()}, and not the context "${context}". To check a server, run "shoal doctor" on it.`,
      );
    }
    // These modules are loaded here, so that other commands start without them.
    const { gatherHostFacts } = await import("../../daemon/host-doctor.ts");
    const { diagnoseHost } = await import("../../doctor/diagnose.ts");
    const findings = diagnoseHost(
      await gatherHostFacts({
        configFile: flags.text("config-file"),
        dataRoot: flags.text("data-root"),
      }),
    );
    if (format === "json") printLine(cli, hostDoctorJson(findings));
    else cli.out.write(hostDoctorText(findings, hostname(), flags.isEnabled("verbose")));
    return findings.some(({ status }) => status === "failed") ? 1 : 0;
  },
};
