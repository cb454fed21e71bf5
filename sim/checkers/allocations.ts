/** Checks that each address and published port has only one owner, even across leader changes. */
import type { Node } from "../../src/model/node.ts";
import { portKey } from "../../src/model/port.ts";
import type { Service } from "../../src/model/service.ts";
import type { Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class AllocationChecker {
  readonly #world: World;
  readonly #holders = new Map<string, string>();
  #ingressId = "";

  constructor(world: World) {
    this.#world = world;
  }

  /**
   * Processes releases before allocations, because an address may change its owner within one log
   * entry.
   */
  committed(index: number, changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.table === "networks" && change.after?.spec.ingress) {
        this.#ingressId = change.after.id;
      }
    }
    for (const change of changes) {
      const { holder, keys } = this.#listAllocations(change, "before");
      for (const key of keys) if (this.#holders.get(key) === holder) this.#holders.delete(key);
    }
    for (const change of changes) {
      const { holder, keys } = this.#listAllocations(change, "after");
      for (const key of keys) {
        const other = this.#holders.get(key);
        const resource = key.slice(key.indexOf(" ") + 1);
        if (other !== undefined && other !== holder) {
          this.#world.fail(
            `index ${index}: ${holder} is allocated ${resource}, which is in use by ${other}`,
          );
        }
        this.#holders.set(key, holder);
      }
    }
  }

  #listAllocations(
    change: Change,
    side: "before" | "after",
  ): { holder: string; keys: readonly string[] } {
    const row = change[side];
    const holder = `${change.table.replace(/s$/, "")} ${row?.id ?? ""}`;
    if (row === null) return { holder, keys: [] };
    switch (change.table) {
      case "tasks":
        return { holder, keys: listTaskAllocations(row as Task) };
      case "services":
        return { holder, keys: listServiceAllocations(row as Service) };
      case "nodes": {
        const { ingressAddress } = row as Node;
        return { holder, keys: ingressAddress ? [`${this.#ingressId} ${ingressAddress}`] : [] };
      }
      default:
        return { holder, keys: [] };
    }
  }
}

function listTaskAllocations({ status, attachments }: Task): readonly string[] {
  if (isTerminal(status.state)) return [];
  return attachments.map(({ networkId, address }) => `${networkId} ${address}`);
}

function listServiceAllocations({ endpoint }: Service): readonly string[] {
  const ports = endpoint?.ports.filter(({ mode }) => mode === "ingress") ?? [];
  const addresses = endpoint?.virtualAddresses ?? [];
  return [
    ...ports.map((port) => `port ${portKey(port)}`),
    ...addresses.map(({ networkId, address }) => `${networkId} ${address}`),
  ];
}
