/** Copies networks, configs and secrets to Shoal. Each is copied again only if Docker's was replaced. */
import { readFile } from "node:fs/promises";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Inventory } from "../inventory.ts";
import { type ObjectKind, objectKey } from "../journal.ts";
import { slowRequestTimeoutMs } from "../limits.ts";
import type { NetworkPlan, Plan } from "../plan/types.ts";
import type { Session } from "../session.ts";
import type { NetworkDetails, SecretJson } from "../types.ts";
import { readSecrets, removeSecretReader } from "./secret-reader.ts";

interface DockerObject {
  readonly kind: ObjectKind;
  readonly id: string;
  readonly name: string;
  readonly node: string | null;
}

export async function copySwarmObjects(
  session: Session,
  inventory: Inventory,
  plan: Plan,
): Promise<void> {
  if (!session.hasSwarm) return;
  await removeSecretReader(session);
  await copyNetworks(session, plan.networks);
  const { configs, secrets } = inventory.docker;
  for (const { ID, Spec } of configs.filter(({ ID }) => plan.configIds.includes(ID))) {
    const config = { kind: "config", id: ID, name: Spec.Name, node: null } as const;
    if (await needsCopy(session, config)) await create(session, config, Spec);
  }
  const createSecret = ({ ID, Spec }: SecretJson, value: Buffer) => {
    const request = { ...Spec, Driver: undefined, Data: value.toString("base64") };
    return create(session, { kind: "secret", id: ID, name: Spec.Name, node: null }, request);
  };
  const unread: SecretJson[] = [];
  for (const secret of secrets.filter(({ ID }) => plan.secretIds.includes(ID))) {
    const name = secret.Spec.Name;
    const file = session.settings.secretFiles[name];
    if (!(await needsCopy(session, { kind: "secret", id: secret.ID, name, node: null }))) {
      if (file !== undefined)
        session.print(`Secret ${name} is already imported; ${file} is not read`);
    } else if (file === undefined) unread.push(secret);
    else await createSecret(secret, await readFile(file));
  }
  await readSecrets(session, unread, createSecret);
}

export async function copyNetworks(
  session: Session,
  networks: readonly NetworkPlan[],
): Promise<void> {
  for (const { request, ...network } of networks) {
    const object = { kind: "network", ...network } as const;
    if (await needsCopy(session, object)) await create(session, object, request);
  }
}

/** Returns Shoal's ID of an object, or undefined if it has none of exactly this name. */
export async function findShoalId(
  session: Session,
  { kind, name, node }: Omit<DockerObject, "id">,
): Promise<string | undefined> {
  const filters = encodeURIComponent(JSON.stringify({ name: [name] }));
  const path = `/${kind}s?filters=${filters}`;
  if (kind === "network") {
    const networks = await session.shoal(node).get<NetworkDetails[]>(path);
    return networks.find(({ Name }) => Name === name)?.Id;
  }
  return (await session.shoal().get<SecretJson[]>(path)).find(({ Spec }) => Spec.Name === name)?.ID;
}

/** Removes an outdated copy that the import made, and returns true if Shoal has no current one. */
async function needsCopy(session: Session, object: DockerObject): Promise<boolean> {
  const { kind, name, node } = object;
  const shoalId = await findShoalId(session, object);
  const sourceId = session.journal.objects[objectKey(kind, name, node)];
  if (shoalId === undefined) return true;
  if (sourceId === object.id) return false;
  if (!session.journal.createdIds.includes(shoalId))
    throw failure("conflict", `Shoal already has a ${kind} named ${name}; remove it there`);
  session.print(`Removing the outdated copy of ${kind} ${name}`);
  await session.shoal(node).remove(`/${kind}s/${shoalId}`);
  return true;
}

async function create(session: Session, object: DockerObject, request: object): Promise<void> {
  const { kind, name, node } = object;
  session.journal.objects[objectKey(kind, name, node)] = object.id;
  await session.save();
  session.print(`Creating ${kind} ${name}${node === null ? "" : ` on ${node}`}`);
  const { ID, Id } = await session
    .shoal(node)
    .post<{ ID?: string; Id?: string }>(`/${kind}s/create`, request, slowRequestTimeoutMs)
    .catch((error) => {
      throw failure("internal", `cannot create ${kind} ${name}: ${errorMessage(error)}`);
    });
  session.journal.createdIds.push(ID ?? Id ?? "");
  await session.save();
}
