/** The clients that write rows and request pages while the operator works. */
import { visit } from "./judges/entry-nodes.ts";
import { type Address, addresses, describePage } from "./judges/routes.ts";
import type { RowLedger } from "./judges/rows.ts";
import type { Operator } from "./operator.ts";

const writeIntervalMs = 200;
const requestIntervalMs = 100;
const visitIntervalMs = 200;
/** The additional pause after an answer that no task has sent. */
const idleVisitMs = 800;

/** Starts the clients, and returns the function that stops them. */
export function startClients(operator: Operator): () => Promise<void> {
  const { site, requests } = operator;
  let isStopped = false;

  const repeat = async (intervalMs: number, send: (turn: number) => Promise<void>) => {
    for (let turn = 0; !isStopped; turn++) {
      await send(turn);
      await site.sleep(intervalMs);
    }
  };
  const write = async (ledger: RowLedger, port: number, turn: number) => {
    const row = ledger.nextRow();
    // The clients give up a server that is gone, but not one that was only removed from the swarm.
    const nodes = operator.nodes.filter((one) => operator.lostNodes.get(one) !== "destroyed");
    const node = nodes[turn % nodes.length];
    if (node === undefined) return;
    const answer = await site.request(node, port, `/add/${row}`).catch(() => null);
    const writer = /^added (\S+)/.exec(answer ?? "")?.[1];
    if (writer !== undefined) ledger.acknowledge(row, site.now(), writer);
  };
  const request = async (turn: number) => {
    const node = operator.nodes[turn % operator.nodes.length] ?? "";
    const visits = requests.ports().map((port) =>
      site.request(node, port, "/").then(
        () => requests.record(port, null),
        (error: unknown) => requests.record(port, `${String(error)} through ${node}`),
      ),
    );
    await Promise.all(visits);
  };
  // The clients also ask for the addresses without a route, so that a new route has requests at once.
  const browse = async (address: Address, turn: number) => {
    if (operator.books.some(({ team, file }) => team.stack === address.stack && file === null))
      return;
    const node = operator.healthyNodes[turn % operator.healthyNodes.length];
    if (node === undefined) return;
    const record = requests.routes.begin(address, node);
    const page = await visit(operator, node, { ...address, keepsAlive: true });
    record(describePage(page));
    if (page.status !== 200) await site.sleep(idleVisitMs);
  };

  const clients = [
    ...operator.books.map((book) =>
      repeat(writeIntervalMs, async (turn) => {
        if (book.file?.database != null) await write(book.ledger, book.team.basePort, turn);
      }),
    ),
    ...(operator.themes.has("projects") ? Object.values(operator.projects) : []).map((project) =>
      repeat(writeIntervalMs, async (turn) => {
        if (project.isStarted) await write(project.ledger, project.team.basePort, turn);
      }),
    ),
    repeat(requestIntervalMs, request),
    ...(operator.themes.has("routes") ? addresses : []).map((address) =>
      repeat(visitIntervalMs, (turn) => browse(address, turn)),
    ),
  ];
  return async () => {
    isStopped = true;
    await Promise.all(clients);
  };
}
