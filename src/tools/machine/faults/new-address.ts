/** Gives the router of a machine a new public address, as a provider does when a line reconnects. */
import { failure } from "../../../lib/errors.ts";
import { chooseNextAddress, getMachineSubnet, listUsedAddresses } from "../address-pool.ts";
import { findPublicAddress } from "../behind.ts";
import { replacePublicAddress } from "../netns/router.ts";
import type { MachineStore } from "../store.ts";

/** Throws `failed-precondition` if the machine has no router. */
export async function assignNewAddress(store: MachineStore, name: string): Promise<void> {
  await store.withMachineLock(name, () =>
    store.withNetworkLock(async () => {
      const before = await store.get(name);
      const current = findPublicAddress(before);
      if (current === null) {
        throw failure(
          "failed-precondition",
          `machine ${name} has no router of its own: create it with --behind nat`,
        );
      }
      const used = listUsedAddresses(await store.list());
      const publicAddress = chooseNextAddress(getMachineSubnet(before), used, current);
      const after = { ...before, publicAddress };
      await replacePublicAddress(store.hash, before, after);
      await store.save(after);
    }),
  );
}
