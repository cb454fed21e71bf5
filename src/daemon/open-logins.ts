/** Connects the logins with OpenID Connect to this node's manager. */

import type { LoadProviders, Providers } from "../features/login/backend/providers.ts";
import type { LoginContext } from "../features/login/node/context.ts";
import { LoginServer } from "../features/login/node/login-server.ts";
import { systemRandom } from "../io/host/system-random.ts";
import { Transport } from "../io/http-client/transport.ts";
import type { SwarmNode } from "../membership/swarm-node.ts";
import type { Proxies } from "../model/proxies.ts";
import { createStoreAccess } from "./backend/store-changes.ts";

export interface NodeLogins {
  readonly server: LoginServer;
  readonly providers: LoadProviders;
  close(): Promise<void>;
}

export function openLogins(
  swarm: SwarmNode,
  proxies: Proxies,
  parts: Pick<LoginContext, "clock" | "listener" | "audit" | "log">,
): NodeLogins {
  let loaded: Promise<Providers> | null = null;
  const load = async () => {
    const { OidcProviders } = await import("../features/login/node/adapters/oidc-providers.ts");
    const transport = new Transport({
      ...process.env,
      HTTP_PROXY: proxies.httpProxy,
      HTTPS_PROXY: proxies.httpsProxy,
      NO_PROXY: proxies.noProxy,
    });
    return new OidcProviders(transport, parts.clock);
  };
  const providers = () => {
    loaded ??= load();
    return loaded;
  };
  const { view, change } = createStoreAccess(
    swarm,
    { clock: parts.clock, random: systemRandom },
    {},
  );
  const localView = () => swarm.manager().store.view();
  return {
    server: new LoginServer({ ...parts, view, change, localView, providers }),
    providers,
    close: async () => await (await loaded)?.close(),
  };
}
