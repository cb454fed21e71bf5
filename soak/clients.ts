/** The clients that write rows and request pages while the operator works. */
import { assignedPortOf, isDatabase, sitePage } from "./judges/edit-session.ts";
import { visit } from "./judges/entry-nodes.ts";
import { type Address, addresses, describePage } from "./judges/routes.ts";
import type { RowLedger } from "./judges/rows.ts";
import type { Operator } from "./operator.ts";
import type { Site } from "./site.ts";
import type { Service } from "./state.ts";

const writeIntervalMs = 200;
const requestIntervalMs = 100;
const visitIntervalMs = 200;
/** The additional pause after an answer that no task has sent. */
const idleVisitMs = 800;

/** Each row starts a `psql`, and a connection to a server. */
const insertIntervalMs = 300;

function createLoops(site: Site) {
  let isStopped = false;
  const loops: Promise<void>[] = [];
  const loop = async (intervalMs: number, send: (turn: number) => Promise<void>) => {
    for (let turn = 0; !isStopped; turn++) {
      await send(turn);
      await site.sleep(intervalMs);
    }
  };
  return {
    repeat: (...args: Parameters<typeof loop>) => void loops.push(loop(...args)),
    async stop() {
      isStopped = true;
      await Promise.all(loops);
    },
  };
}

/** Writes to every PostgreSQL service of the swarm, and visits the edited site without a password. */
export function startEditClients(operator: Operator): () => Promise<void> {
  const { site, nodes, edits: book } = operator;
  const { repeat, stop } = createLoops(site);
  repeat(insertIntervalMs, async (turn) => {
    const manager = site.managers[turn % site.managers.length] ?? "";
    const services = await site.get<Service[]>(manager, "/services").catch(() => []);
    const ports = services.filter(isDatabase).flatMap((service) => assignedPortOf(service) ?? []);
    const inserts = ports.map(async (port) => {
      const row = book.ledger.nextRow();
      const node = nodes[turn % nodes.length] ?? "";
      const answer = await site.insertRow(node, port, row).catch(() => null);
      if (answer !== null) book.ledger.acknowledge(row, answer);
    });
    await Promise.all(inserts);
  });
  repeat(visitIntervalMs, async (turn) => {
    const startedAt = site.now();
    const node = nodes[turn % nodes.length] ?? "";
    const { status } = await visit(operator, node, { ...sitePage, keepsAlive: true });
    if (status === 200) book.openAt = Math.max(book.openAt, startedAt);
  });
  return stop;
}

/** Starts the clients, and returns the function that stops them. */
export function startClients(operator: Operator): () => Promise<void> {
  const { site, requests } = operator;
  const { repeat, stop } = createLoops(site);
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

  for (const book of operator.books) {
    repeat(writeIntervalMs, async (turn) => {
      if (book.file?.database != null) await write(book.ledger, book.team.basePort, turn);
    });
  }
  for (const project of operator.themes.has("projects") ? Object.values(operator.projects) : []) {
    repeat(writeIntervalMs, async (turn) => {
      if (project.isStarted) await write(project.ledger, project.team.basePort, turn);
    });
  }
  repeat(requestIntervalMs, request);
  for (const address of operator.themes.has("routes") ? addresses : [])
    repeat(visitIntervalMs, (turn) => browse(address, turn));
  return stop;
}
