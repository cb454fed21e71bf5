/** The recovery steps after a failed upgrade or reboot, which the commands and the alerts share. */
import { command, type Message, say } from "../../../lib/advice.ts";

export function adviseOnUpgrade(hostname: string): Message {
  return say`If ${hostname} is not Ready, log in to it, and run "journalctl -u shoal -u shoal-upgrade -n 40" and ${command("doctor")}. Do not install the older package. When the cause is removed, run ${command("swarm upgrade", null, { flags: ["--package", { placeholder: "FILE" }] })} again to continue, or ${command("swarm abort-upgrade")} to give up.`;
}

export function adviseOnReboot(hostname: string): Message {
  return say`Check ${hostname} with ${command("node ls")}, and the services with ${command("service ls")}. No other node is rebooted or upgraded until you run ${command("node abort-reboot")}.`;
}
