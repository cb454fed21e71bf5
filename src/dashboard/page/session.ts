/**
 * Manages the page's session. The token is kept in localStorage, which pages on other ports of the
 * same host cannot read.
 */
import type { Outage } from "./overview.ts";

export const tokenHeader = "shoal-token";
/** The WebSocket subprotocol of a shell. The page offers its session token as a second one. */
export const shellProtocol = "shoal-shell";
const storageKey = "shoal-token";
const pendingKey = "shoal-pending-sign-in";

export function getToken(): string {
  return localStorage.getItem(storageKey) ?? "";
}

/** Sends a request with the session token. */
export function request(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set(tokenHeader, getToken());
  return fetch(path, { ...init, headers });
}

/**
 * Exchanges a sign-in link's token for a session. An empty string renews the current session.
 * While the manager is unavailable, as without a quorum, the link is kept for another attempt.
 */
export async function signIn(link: string): Promise<void> {
  const response = await request("/sign-in", { method: "POST", body: link }).catch(() => null);
  if (response === null) return;
  const token = response.headers.get(tokenHeader);
  if (token !== null) localStorage.setItem(storageKey, token);
  if (response.status !== 503 || link === "") return sessionStorage.removeItem(pendingKey);
  const { message = "", outage = { message, hasNoLeader: false, silentManagers: [] } } =
    (await response.json().catch(() => ({}))) as { message?: string; outage?: Outage };
  sessionStorage.setItem(pendingKey, JSON.stringify({ link, outage }));
}

/** Returns the link that this tab could not exchange yet, and the reason. */
export function getPendingSignIn(): { readonly link: string; readonly outage: Outage } | null {
  return JSON.parse(sessionStorage.getItem(pendingKey) ?? "null");
}

/** Ends the session on all managers. Throws the daemon's message if that fails. */
export async function signOut(): Promise<void> {
  sessionStorage.removeItem(pendingKey);
  const response = await request("/sign-out", { method: "POST" });
  if (!response.ok && response.status !== 401) {
    throw new Error(((await response.json()) as { message: string }).message);
  }
  localStorage.removeItem(storageKey);
}

/** Calls `callback` when another tab signs in or out. */
export function onSessionChange(callback: () => void): void {
  addEventListener("storage", ({ key }) => {
    if (key === storageKey) callback();
  });
}
