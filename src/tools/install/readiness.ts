/** The last step of `shoal swarm create`: it says whether the swarm can lose a server. */
import { command, getText, say } from "../../lib/advice.ts";
import type { Api } from "./server.ts";
import { waitForImageCopies } from "./swarm-api.ts";

/** Waits for the copies of images, and returns the command's closing sentences. */
export async function describeReadiness(
  manager: Api,
  report: (line: string) => void,
  signal: AbortSignal,
  waitMsMax?: number,
): Promise<string> {
  const onWait = () => report("Copying the images that no registry has to a second server");
  const count = await waitForImageCopies(manager, onWait, signal, waitMsMax);
  if (count === 0) return "The swarm is ready.";
  const images =
    count === 1 ? "1 image of its services has" : `${count} images of its services have`;
  return getText(
    say`The swarm is running, but ${images} no second copy yet. Keep all servers until ${command("info")} no longer warns about that.`,
  );
}
