/**
 * Injects packet loss into the network between the managers. Packets are dropped at the receiver, so
 * senders get no error.
 */
import type { LoneNode } from "../lib/lone-node.ts";

/** One direction of the link between two machines, which are identified by index. */
export interface Direction {
  readonly from: number;
  readonly to: number;
}
/** A TCP connection, as seen from the `to` end. */
interface Connection extends Direction {
  readonly fromPort: number;
  readonly toPort: number;
}

/** The port that managers connect to each other on. */
const clusterPort = 2377;

export class FaultyNetwork {
  readonly #machines: readonly LoneNode[];

  constructor(machines: readonly LoneNode[]) {
    this.#machines = machines;
  }

  /** Drops all packets in these directions, replacing any earlier rules. */
  async lose(directions: readonly Direction[]): Promise<void> {
    await this.#install(
      directions.map(({ from, to }) => ({
        to,
        match: `ip saddr ${this.#machines[from]?.address}`,
      })),
    );
  }

  /**
   * Drops all packets of the currently open connections between `one` and the other machines. New
   * connections still work.
   */
  async loseConnectionsOf(one: number): Promise<number> {
    const found: Connection[] = [];
    const machine = this.#machines[one];
    if (machine === undefined) return 0;
    const lines = await machine.inside("ss", "-tnH", "state", "established");
    // The dual-stack listener shows its IPv4 connections as IPv4-mapped addresses.
    for (const line of lines.replace(/\[::ffff:([\d.]+)\]/g, "$1").split("\n")) {
      const [, , here = "", there = ""] = line.trim().split(/\s+/);
      const other = this.#machines.findIndex(({ address }) => there.startsWith(`${address}:`));
      const [herePort, therePort] = [here, there].map((end) =>
        Number(end.slice(end.lastIndexOf(":") + 1)),
      );
      if (other < 0 || herePort === undefined || therePort === undefined) continue;
      if (herePort !== clusterPort && therePort !== clusterPort) continue;
      found.push({ from: other, to: one, fromPort: therePort, toPort: herePort });
      found.push({ from: one, to: other, fromPort: herePort, toPort: therePort });
    }
    await this.#install(
      found.map(({ from, to, fromPort, toPort }) => ({
        to,
        match: `ip saddr ${this.#machines[from]?.address} tcp sport ${fromPort} tcp dport ${toPort}`,
      })),
    );
    return found.length / 2;
  }

  async #install(rules: readonly { readonly to: number; readonly match: string }[]): Promise<void> {
    await Promise.all(
      this.#machines.map(async (machine, index) => {
        const own = rules.filter(({ to }) => to === index).map(({ match }) => `${match} drop`);
        // Create, delete and redefine the table in one transaction, so that it is replaced
        // atomically.
        const script = [
          "table inet raft_faults",
          "delete table inet raft_faults",
          "table inet raft_faults {",
          "chain lost {",
          "type filter hook input priority -300; policy accept;",
          ...own,
          "}",
          "}",
        ];
        await machine.inside("nft", script.join("\n"));
      }),
    );
  }
}
