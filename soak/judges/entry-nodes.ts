/** Checks that all entry nodes serve the same routes with the same certificates. */
import type { Operator } from "../operator.ts";
import type { Page, Visit } from "../site.ts";
import { releaseOf, replicasOf, type SwarmState } from "../state.ts";
import { addresses, describePage, findRoutes } from "./routes.ts";

/** The time for starting the proxies and issuing a certificate, on a host that runs all nodes. */
export const servingMsMax = 45_000;

/** Returns what is wrong with the pages that the nodes have sent for one request, or null. */
export function comparePages(
  pages: ReadonlyMap<string, Page>,
  answers: readonly string[],
): string | null {
  for (const [node, page] of pages) {
    const answer = describePage(page);
    // A status alone stands for any text.
    if (!answers.includes(answer) && !answers.includes(String(page.status)))
      return `${node} answers "${answer}" instead of "${answers.join('" or "')}"`;
  }
  if (new Set([...pages.values()].map(({ serial }) => serial)).size <= 1) return null;
  const serials = [...pages].map(([node, { serial }]) => `${node} ${serial}`);
  return `the nodes have different certificates: ${serials.join(", ")}`;
}

/** Sends a request through one node. An error becomes a page with the status 0. */
export function visit({ site, requests }: Operator, node: string, request: Visit): Promise<Page> {
  return site
    .visit(node, { authority: requests.routes.authority, ...request })
    .catch((error: unknown) => ({ status: 0, body: String(error), headers: {}, serial: null }));
}

/** Sends a request through each node on a new connection, and compares the pages. */
export async function findWrongPage(
  operator: Operator,
  request: Visit,
  answers: readonly string[],
  nodes: readonly string[] = operator.nodes,
): Promise<string | null> {
  const { site, requests } = operator;
  if (!site.isSimulated && !request.isPlain && requests.routes.authority === null) {
    const { code, out, err } = await operator.run("root", "shoal http ca");
    if (code !== 0) return err;
    requests.routes.authority = out;
  }
  const pages = await Promise.all(
    nodes.map(async (node) => [node, await visit(operator, node, request)] as const),
  );
  const problem = comparePages(new Map(pages), answers);
  return problem && `${request.host}${request.path}: ${problem}`;
}

async function findUnservedRoute(operator: Operator, state: SwarmState): Promise<string | null> {
  const specs = state.services.map(({ Spec }) => Spec);
  for (const address of addresses) {
    const routes = findRoutes(specs, address);
    const services = routes.flatMap(({ service }) => state.service(service) ?? []);
    // A request for a service without tasks waits for one.
    if (services.some((service) => replicasOf(service) === 0)) continue;
    const answers = routes.flatMap(({ answer, service }) =>
      services
        .filter(({ Spec }) => Spec.Name === service)
        .map(({ Spec }) => answer + (answer.endsWith(" ") ? releaseOf(Spec.TaskTemplate) : "")),
    );
    // A name without a route has no certificate, and the last route takes the proxies with it.
    const hasRoutes = specs.some(({ Labels }) => Labels?.["shoal.http"] !== undefined);
    const problem =
      routes.length > 0
        ? await findWrongPage(operator, address, answers)
        : await findWrongPage(operator, { ...address, isPlain: true }, [hasRoutes ? "404" : "0"]);
    if (problem !== null) return problem;
  }
  return null;
}

/** The services must be as specified. */
export async function checkEntryNodes(operator: Operator): Promise<void> {
  if (!operator.themes.has("routes")) return;
  const summary = "an entry node does not serve the routes as specified";
  const findProblem = (state: SwarmState) => findUnservedRoute(operator, state);
  await operator.expect("entry-nodes", summary, findProblem, servingMsMax);
  // A proxy that was stopped may have left its clients with dead connections.
  if (operator.requests.routes.isEmpty) operator.site.forgetConnections();
}
