/** The connection to the manager: it is made again when it ends, and moves to another manager when this one is gone. */
import type { FeedMessage } from "../feed.ts";
import { request, signIn } from "./session.ts";

type Message = FeedMessage | { readonly kind: "managers"; readonly links: readonly string[] };
export type Connection = "connecting" | "open" | "lost" | "signed-out";

/** The server sends something at least every 3 seconds. */
const silenceMsMax = 10_000;
const retryMs = 1_000;
/** Failed tries in a row after which another manager is looked for. */
const triesMax = 3;
const renewMs = 3_600_000;

/** Reads messages until the session ends. `onConnection` is told each time that its state changes. */
export async function follow(
  onMessage: (message: FeedMessage) => void,
  onConnection: (connection: Connection) => void,
): Promise<void> {
  let links: readonly string[] = [];
  let failed = 0;
  let renewedAt = Date.now();
  for (;;) {
    const attempt = new AbortController();
    let silence = 0;
    const heard = () => {
      clearTimeout(silence);
      silence = setTimeout(() => attempt.abort(), silenceMsMax) as unknown as number;
    };
    try {
      heard();
      const response = await request("/stream", { signal: attempt.signal });
      if (response.status === 401) return onConnection("signed-out");
      if (!response.ok || response.body === null) throw new Error(`status ${response.status}`);
      onConnection("open");
      failed = 0;
      for await (const text of eventsOf(response.body, heard)) {
        const message = JSON.parse(text) as Message;
        if (message.kind === "managers") links = message.links;
        else onMessage(message);
        if (Date.now() - renewedAt > renewMs) {
          renewedAt = Date.now();
          await signIn("");
        }
      }
    } catch {
      // A manager that lost power refuses nothing, so one reconnection that times out is enough.
      failed = attempt.signal.aborted && failed > 0 ? triesMax : failed + 1;
    }
    clearTimeout(silence);
    onConnection("lost");
    if (failed >= triesMax) await moveTo(links);
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }
}

/** Opens the same view at the first other manager that answers. */
async function moveTo(links: readonly string[]): Promise<void> {
  for (const link of links) {
    const { origin } = new URL(link);
    const signal = AbortSignal.timeout(2_000);
    const answered = await fetch(`${origin}/icon.svg`, { mode: "no-cors", signal }).catch(
      () => null,
    );
    if (answered === null) continue;
    location.href = `${link}${location.hash.replace(/^#/, "")}`;
    return await new Promise(() => {});
  }
}

async function* eventsOf(
  body: ReadableStream<Uint8Array>,
  heard: () => void,
): AsyncGenerator<string> {
  const reader = body.pipeThrough(new TextDecoderStream() as never).getReader() as unknown as {
    read(): Promise<{ done: boolean; value?: string }>;
  };
  const held: string[] = [];
  for (;;) {
    const { done, value = "" } = await reader.read();
    if (done) return;
    heard();
    const pieces = value.split("\n\n");
    while (pieces.length > 1) {
      const event = held.splice(0).join("") + pieces.shift();
      if (event.startsWith("data: ")) yield event.slice("data: ".length);
    }
    held.push(pieces[0] ?? "");
  }
}
