/**
 * `shoal machine fault` and `heal` inject and clear faults on machines and on the links between
 * them.
 */
import { failure } from "../../lib/errors.ts";
import { faultText, parseFault } from "../../tools/machine/faults/fault.ts";
import { printLine, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { openMachines as open } from "../machines.ts";
import { renderTable } from "../output/table.ts";
import { machineFlags } from "./machine-create.ts";

const fault: CommandSpec = {
  name: "fault",
  usage: "[OPTIONS] [NAME] [FAULT [VALUE...]]",
  summary: "Inject a fault on a machine or between two machines, or list all faults",
  arguments: [0, null],
  flagsFirst: true,
  flags: [
    machineFlags.storage,
    {
      name: "between",
      kind: "string",
      shown: "A,B",
      help: "Inject the fault on the link between two machines",
    },
  ],
  run: async ({ cli, args, flags }) => {
    const { faults } = open(cli, flags);
    const between = flags.text("between");
    if (between === null && args.length === 0) {
      const rows = (await faults.list()).map((entry) => [
        entry.machine,
        entry.other ?? "-",
        faultText(entry),
      ]);
      cli.out.write(renderTable(["MACHINE", "OTHER", "FAULT"], rows));
      return 0;
    }
    const pair = between?.split(",") ?? args.slice(0, 1);
    const [machine = "", other = null] = pair;
    if (between !== null && (pair.length !== 2 || pair.includes("") || machine === other)) {
      throw failure(
        "invalid",
        `--between ${between}: expected two different machines in the form A,B`,
      );
    }
    const words = between === null ? args.slice(1) : args;
    const newFault = parseFault({ machine, other }, words);
    await faults.inject(newFault);
    warn(cli, `${faultText(newFault)} on ${other === null ? machine : `${machine} and ${other}`}`);
    return 0;
  },
};

const heal: CommandSpec = {
  name: "heal",
  usage: "[OPTIONS] [NAME...]",
  summary: "Clear the faults on the specified machines, or on all machines",
  arguments: [0, null],
  flags: [machineFlags.storage],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    for (const name of args) await machines.store.get(name);
    const cleared = await machines.faults.heal(args.length === 0 ? null : args);
    for (const entry of cleared) {
      printLine(
        cli,
        `${[entry.machine, entry.other].filter((name) => name !== null)}: ${faultText(entry)}`,
      );
    }
    return 0;
  },
};

export const faultCommands: readonly CommandSpec[] = [fault, heal];
