/**
 * The event stream from the manager. It reconnects when the connection closes, and fails over to
 * another manager if necessary.
 */
import type { FeedMessage } from "../feed.ts";
import { loadIdentity } from "./identity.ts";
import type { Outage } from "./overview.ts";
import { getPendingSignIn, request, signIn } from "./session.ts";

type Message = FeedMessage | { readonly kind: "managers"; readonly links: readonly string[] };
export type Connection = "connecting" | "open" | "lost" | "signed-out";

/** The idle timeout. The server sends data at least every 3 seconds. */
const idleTimeoutMs = 10_000;
const retryDelayMs = 1_000;
/** The number of consecutive failures after which the page tries another manager. */
const failuresMax = 3;
const sessionRenewalIntervalMs = 3_600_000;

/**
 * Reads messages until the session ends. `onConnection` is called whenever the connection state
 * changes.
 */
export async function subscribe(
  onMessage: (message: FeedMessage) => void,
  onConnection: (connection: Connection, lastReceivedAt: number) => void,
): Promise<void> {
  for (let pending = getPendingSignIn(); pending !== null; pending = getPendingSignIn()) {
    onMessage({ kind: "outage", outage: pending.outage });
    await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
    await signIn(pending.link);
  }
  let links: readonly string[] = [];
  let failures = 0;
  let lastReceivedAt = Date.now();
  let renewedAt = Date.now();
  for (;;) {
    const attempt = new AbortController();
    let idleTimer = 0;
    const resetIdleTimer = () => {
      clearTimeout(idleTimer);
      idleTimer = setTimeout(() => attempt.abort(), idleTimeoutMs) as unknown as number;
    };
    try {
      resetIdleTimer();
      const response = await request("/stream", { signal: attempt.signal });
      if (response.status === 401) return onConnection("signed-out", lastReceivedAt);
      const outage = response.status === 503 ? await readOutage(response) : undefined;
      if (outage !== undefined) {
        // The manager responds but has no quorum. Signing in on another one would need a quorum too.
        clearTimeout(idleTimer);
        onMessage({ kind: "outage", outage });
        await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
        continue;
      }
      if (!response.ok || response.body === null) throw new Error(`status ${response.status}`);
      await loadIdentity();
      onConnection("open", lastReceivedAt);
      failures = 0;
      const onData = () => {
        lastReceivedAt = Date.now();
        resetIdleTimer();
      };
      for await (const text of readEvents(response.body, onData)) {
        const message = JSON.parse(text) as Message;
        if (message.kind === "managers") links = message.links;
        else onMessage(message);
        if (Date.now() - renewedAt > sessionRenewalIntervalMs) {
          renewedAt = Date.now();
          await signIn("");
        }
      }
    } catch {
      // Connections to a powered-off manager time out instead of being refused, so fail over after
      // one reconnection times out.
      failures = attempt.signal.aborted && failures > 0 ? failuresMax : failures + 1;
    }
    clearTimeout(idleTimer);
    attempt.abort();
    onConnection("lost", lastReceivedAt);
    if (failures >= failuresMax) await failOver(links);
    await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
  }
}

async function readOutage(response: Response): Promise<Outage | undefined> {
  return ((await response.json()) as { outage?: Outage }).outage;
}

/** Opens the current view on the first other manager that responds. */
async function failOver(links: readonly string[]): Promise<void> {
  for (const link of links) {
    const { origin } = new URL(link);
    const signal = AbortSignal.timeout(2_000);
    const response = await fetch(`${origin}/icon.svg`, { mode: "no-cors", signal }).catch(
      () => null,
    );
    if (response === null) continue;
    location.href = `${link}${location.hash.replace(/^#/, "")}`;
    return await new Promise(() => {});
  }
}

async function* readEvents(
  body: ReadableStream<Uint8Array>,
  onData: () => void,
): AsyncGenerator<string> {
  const reader = body.pipeThrough(new TextDecoderStream() as never).getReader() as unknown as {
    read(): Promise<{ done: boolean; value?: string }>;
  };
  const buffered: string[] = [];
  for (;;) {
    const { done, value = "" } = await reader.read();
    if (done) return;
    onData();
    const pieces = value.split("\n\n");
    while (pieces.length > 1) {
      const event = buffered.splice(0).join("") + pieces.shift();
      if (event.startsWith("data: ")) yield event.slice("data: ".length);
    }
    buffered.push(pieces[0] ?? "");
  }
}
