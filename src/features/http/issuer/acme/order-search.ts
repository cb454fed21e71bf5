/** Finds an order that a leader has created without storing its URL. */
import { isFinalAnswer } from "../attempt-error.ts";
import { orderPagesMax, ordersSearchedMax } from "../limits.ts";
import type { Session } from "./account.ts";

/** An order as the server describes it (RFC 8555, section 7.1.3). */
export interface OrderResource {
  readonly status: string;
  readonly identifiers: readonly { readonly value: string }[];
  readonly authorizations: readonly string[];
  readonly finalize: string;
  readonly certificate?: string;
  readonly error?: unknown;
}

/**
 * Returns null if the account lists no such order. Let's Encrypt has no list, and answers a
 * repeated request with the pending order instead.
 */
export async function findOpenOrder(session: Session, name: string): Promise<string | null> {
  const { connection, accountUrl } = session;
  const read = (url: string) => connection.post(url, null, accountUrl);
  // An account whose server refuses to show it has no list either.
  const account = await read(accountUrl).catch(ignoreRefusal);
  let page = (account?.data as { orders?: string } | undefined)?.orders;
  let urls: readonly string[] = [];
  for (let count = 0; page && count < orderPagesMax; count++) {
    const response = await read(page).catch(ignoreRefusal);
    const listed = (response?.data as { orders?: readonly string[] } | undefined)?.orders ?? [];
    urls = [...urls, ...listed].slice(-ordersSearchedMax);
    page = /<([^<>]+)>; *rel="?next\b/.exec(response?.headers["link"] ?? "")?.[1];
  }
  for (const url of urls.toReversed()) {
    const order = (await read(url).catch(ignoreRefusal))?.data as OrderResource | undefined;
    if (order?.status !== "pending" && order?.status !== "ready") continue;
    if (order.identifiers.length === 1 && order.identifiers[0]?.value === name) return url;
  }
  return null;
}

function ignoreRefusal(error: unknown): null {
  if (isFinalAnswer(error)) return null;
  throw error;
}
