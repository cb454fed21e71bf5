/** Serves a release and the Debian packages that it depends on to the guests, which have no internet. */
import { once as nextEvent } from "node:events";
import { createReadStream, existsSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { createServer } from "node:http";
import { join } from "node:path";
import { must } from "../lib/command.ts";
import { buildRelease } from "../lib/release.ts";
import { type Guest, once, stepMs, storage, testerAddress } from "./guest.ts";

const port = 18_080;
const root = join(storage, "cache", "web");
export const releaseUrl: string = `http://${testerAddress}:${port}/shoal`;

const server = createServer((request, response) => {
  const file = join(root, decodeURIComponent(new URL(request.url ?? "", releaseUrl).pathname));
  if (!file.startsWith(`${root}/`) || !existsSync(file)) response.writeHead(404).end();
  else
    createReadStream(file)
      .on("error", () => response.destroy())
      .pipe(response);
});

/** Builds the release of this checkout. */
export const builtRelease: () => Promise<void> = once(async () => {
  await rm(root, { recursive: true, force: true });
  await mkdir(root, { recursive: true });
  await buildRelease(join(root, "shoal"), releaseUrl);
});

/** The test host's address exists only while a guest exists. */
export async function serveRelease(): Promise<void> {
  await builtRelease();
  if (!server.listening) await nextEvent(server.listen(port, testerAddress), "listening");
}

export function stopServing(): void {
  server.closeAllConnections();
  server.close();
}

/** Downloads packages of the guest's Debian release, with their dependencies, and offers them to its apt. */
export async function offerPackages(
  guests: readonly Guest[],
  names: readonly string[],
): Promise<void> {
  const [guest] = guests as [Guest];
  const suite = await guest.sh(". /etc/os-release; echo $VERSION_CODENAME");
  const directory = join(root, "debian");
  await rm(directory, { recursive: true, force: true });
  await mkdir(directory);
  const hook = `--extract-hook=cp "$1"/var/cache/apt/archives/*.deb ${directory}`;
  const flags = ["--quiet", "--variant=extract", `--include=${names.join(",")}`, hook];
  await must("unshare", ["--mount", "mmdebstrap", ...flags, suite, "/dev/null"], {
    timeoutMs: stepMs,
  });
  await must("sh", ["-c", 'cd "$0" && apt-ftparchive packages . > Packages', directory]);
  const source = `deb [trusted=yes] http://${testerAddress}:${port}/debian ./`;
  for (const one of guests) await one.sh(`echo '${source}' > /etc/apt/sources.list`);
}
