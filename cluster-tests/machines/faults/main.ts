/**
 * Implements `script/faults --machines`, which injects every `shoal machine fault` into a
 * five-machine swarm while clients write and read.
 */
import { parseArgs } from "node:util";
import { runMain } from "../../lib/run-main.ts";
import { runMachineFaults } from "./run.ts";

const help = `usage: script/faults --machines [--seconds 60] [--seed 1] [--virtual] [--keep]

Makes a swarm of 3 managers and 2 workers out of network namespaces, breaks one thing after the other by the faults of
"shoal machine fault", and heals all. Clients create services and ask a published port meanwhile. Needs root.

  --seconds T   how long faults go on (default 60); every kind happens at least once however short that is
  --seed S      which machines are hit, when and for how long (default 1)
  --virtual     a manager and a worker are virtual machines, whose clocks jump too; needs what "script/test vm" needs
  --keep        leave the swarm and its logs after a violation

Exit code 1 when an acknowledged write is lost, or when a service is not whole one minute after the last fault.
`;

function whole(flag: string, text: string): number {
  const value = Number(text);
  if (Number.isSafeInteger(value) && value >= 1) return value;
  throw new Error(`--${flag} ${text}: it must be a whole number from 1`);
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seconds: { type: "string", default: "60" },
      seed: { type: "string", default: "1" },
      virtual: { type: "boolean", default: false },
      keep: { type: "boolean", default: false },
      help: { type: "boolean", default: false },
    },
  });
  if (values.help) {
    process.stdout.write(help);
    return 0;
  }
  if (process.geteuid?.() !== 0) throw new Error("network namespaces and mounts need root");
  const seed = whole("seed", values.seed);
  const violations = await runMachineFaults({
    seed,
    seconds: whole("seconds", values.seconds),
    keep: values.keep,
    virtual: values.virtual,
    say: (line) => process.stdout.write(`${line}\n`),
  });
  for (const violation of violations) process.stdout.write(`VIOLATION: ${violation}\n`);
  if (violations.length === 0) return 0;
  process.stdout.write(
    `again: script/faults --machines --seed ${seed} --seconds ${values.seconds}${values.virtual ? " --virtual" : ""}\n`,
  );
  return 1;
}

runMain("faults", main);
