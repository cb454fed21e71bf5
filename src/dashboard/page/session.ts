/** The page's session. Its token is kept in the storage of this origin, which other ports of the host cannot read. */

export const tokenHeader = "shoal-token";
const storageKey = "shoal-token";

/** Sends a request of the signed-in page. */
export function request(path: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  headers.set(tokenHeader, localStorage.getItem(storageKey) ?? "");
  return fetch(path, { ...init, headers });
}

/** Exchanges the text of a link for a session. An empty text renews the current session. */
export async function signIn(link: string): Promise<void> {
  const response = await request("/sign-in", { method: "POST", body: link }).catch(() => null);
  const token = response?.headers.get(tokenHeader);
  if (token != null) localStorage.setItem(storageKey, token);
}

/** Ends the session on all managers. Throws the daemon's message if that fails. */
export async function signOut(): Promise<void> {
  const response = await request("/sign-out", { method: "POST" });
  if (!response.ok && response.status !== 401) {
    throw new Error(((await response.json()) as { message: string }).message);
  }
  localStorage.removeItem(storageKey);
}

/** Reports that another tab signed in or out. */
export function onSessionChange(observe: () => void): void {
  addEventListener("storage", ({ key }) => {
    if (key === storageKey) observe();
  });
}
