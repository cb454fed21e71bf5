// Bundles the daemon into dist/daemon, so that bin/shoald runs the same code as the packages.
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bundleDaemon, copyAddons } from "./bundle.mjs";

const lib = join(import.meta.dirname, "../dist/daemon");
rmSync(lib, { recursive: true, force: true });
mkdirSync(lib, { recursive: true });
copyAddons(lib, process.arch);
await bundleDaemon(lib);
writeFileSync(join(lib, ".built"), "");
