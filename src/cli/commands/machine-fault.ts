/** `shoal machine fault` and `heal`: what goes wrong with machines and the network between them, on purpose. */
import { failure } from "../../lib/errors.ts";
import { faultText, parseFault } from "../../machine/faults/fault.ts";
import { say, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { openMachines as open } from "../machines.ts";
import { renderTable } from "../output/table.ts";
import { machineFlags } from "./machine-create.ts";

const fault: CommandSpec = {
  name: "fault",
  usage: "[OPTIONS] [NAME] [FAULT [VALUE...]]",
  summary: "Make a fault on a machine or between two, or list all faults",
  arguments: [0, null],
  flagsFirst: true,
  flags: [
    machineFlags.storage,
    { name: "between", kind: "string", shown: "A,B", help: "On the link between two machines" },
  ],
  run: async ({ cli, args, flags }) => {
    const { faults } = open(cli, flags);
    const between = flags.text("between");
    if (between === null && args.length === 0) {
      const rows = (await faults.list()).map((one) => [
        one.machine,
        one.other ?? "-",
        faultText(one),
      ]);
      cli.out.write(renderTable(["MACHINE", "OTHER", "FAULT"], rows));
      return 0;
    }
    const pair = between?.split(",") ?? args.slice(0, 1);
    const [machine = "", other = null] = pair;
    if (between !== null && (pair.length !== 2 || pair.includes("") || machine === other)) {
      throw failure("invalid", `--between ${between}: say two machines, A,B`);
    }
    const words = between === null ? args.slice(1) : args;
    const made = parseFault({ machine, other }, words);
    await faults.inject(made);
    warn(cli, `${faultText(made)} on ${other === null ? machine : `${machine} and ${other}`}`);
    return 0;
  },
};

const heal: CommandSpec = {
  name: "heal",
  usage: "[OPTIONS] [NAME...]",
  summary: "End the faults of machines, or all there are",
  arguments: [0, null],
  flags: [machineFlags.storage],
  run: async ({ cli, args, flags }) => {
    const machines = open(cli, flags);
    for (const name of args) await machines.store.get(name);
    const ended = await machines.faults.heal(args.length === 0 ? null : args);
    for (const one of ended) {
      say(cli, `${[one.machine, one.other].filter((name) => name !== null)}: ${faultText(one)}`);
    }
    return 0;
  },
};

export const faultCommands: readonly CommandSpec[] = [fault, heal];
