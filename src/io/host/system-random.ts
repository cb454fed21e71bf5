/** Provides randomness from the operating system. */
import { randomBytes, randomInt } from "node:crypto";
import type { Random } from "../../lib/random.ts";

const idDigits = 25;

export const systemRandom: Random = {
  below: (limit) => randomInt(limit),
  id() {
    // 17 bytes are 136 bits, and 36^25 is just under 2^130, so the modulo biases an ID's
    // probability by at most 2^-6.
    const value = BigInt(`0x${randomBytes(17).toString("hex")}`) % 36n ** BigInt(idDigits);
    return value.toString(36).padStart(idDigits, "0");
  },
};
