/** The faults that the simulator can cause. Most are those of `shoal machine fault`. */
import type { Cluster } from "../../sim/cluster.ts";
import { present } from "../../src/lib/assert.ts";
import type { SimNode } from "./node.ts";

/** Injects a fault, and returns the function that heals it. */
type Injector = (node: SimNode, cluster: Cluster) => () => void | Promise<void>;

const freezeMs = 25_000;

const cut =
  (isBothWays: boolean): Injector =>
  ({ name }, { machines, network }) => {
    for (const { host } of machines.filter(({ host }) => host !== name)) {
      network.cut(host, name);
      if (isBothWays) network.cut(name, host);
    }
    return () => network.heal();
  };

const shiftClock =
  (offsetMs: number): Injector =>
  ({ machine }) => {
    machine.setClockOffset(offsetMs);
    return () => machine.setClockOffset(0);
  };

export const simulatedFaults: Readonly<Record<string, Injector>> = {
  kill(node) {
    node.machine.powerOff();
    node.routes = null;
    node.host.boot();
    return () => node.machine.start();
  },
  partition: cut(true),
  "one-way": cut(false),
  freeze({ machine }, { world }) {
    const end = world.after(freezeMs);
    machine.pause(freezeMs);
    return () => new Promise((resolve) => world.schedule(end, "thaw", resolve));
  },
  "no-pids"({ machine }) {
    machine.conditions.set("block");
    return () => machine.conditions.set(null);
  },
  "memory-pressure"({ machine }) {
    machine.conditions.set("avoid");
    return () => machine.conditions.set(null);
  },
  "clock +5m": shiftClock(300_000),
  "clock -1h": shiftClock(-3_600_000),
};

/** The faults of a node that has an image store. */
export const imageFaults: Readonly<Record<string, Injector>> = {
  "low-disk"({ images }) {
    const store = present(images, "an image store");
    store.isDiskLow = true;
    return () => {
      store.isDiskLow = false;
    };
  },
};
