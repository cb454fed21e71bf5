/** The recovery steps after a failed upgrade or reboot, which the commands and the alerts share. */

export function adviseOnUpgrade(hostname: string): string {
  return `If ${hostname} is not Ready, log in to it, and run "journalctl -u shoal -u shoal-upgrade -n 40" and "shoal doctor". Do not install the older package. When the cause is removed, run "shoal swarm upgrade --package FILE" again to continue, or "shoal swarm abort-upgrade" to give up.`;
}

export function adviseOnReboot(hostname: string): string {
  return `Check ${hostname} with "shoal node ls", and the services with "shoal service ls". No other node is rebooted or upgraded until you run "shoal node abort-reboot".`;
}
