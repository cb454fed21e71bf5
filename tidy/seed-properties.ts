/** Gives every property test a fixed seed, which `script/test --seed` replaces. */
import * as fc from "fast-check";

fc.configureGlobal({ seed: Number(process.env["SHOAL_TEST_SEED"] ?? 1) });
