/** Sets up the users and shared objects of an episode, and removes everything at its end. */
import type { SimRandom } from "../sim/random.ts";
import { settle } from "./judges/settle.ts";
import type { Operator } from "./operator.ts";
import { projectDeployer } from "./project.ts";
import { BrokenPromise } from "./promises.ts";
import { backupSecret, teams } from "./stack-file.ts";
import type { SwarmState } from "./state.ts";
import { addReceivers, removeReceivers } from "./verbs/alerts.ts";
import { checkSnapshots, rehearseRestore } from "./verbs/backups.ts";
import { removeProjects } from "./verbs/projects.ts";
import { signIn } from "./verbs/users.ts";

const deployers = teams.filter(({ user }) => user !== "root");
/** How long the nodes may take to remove what they hold. */
const removalMsMax = 60_000;

export async function setUp(operator: Operator, random: SimRandom): Promise<void> {
  const { site } = operator;
  const input = await site.prepare();
  operator.repositoryFile = input;
  await addReceivers(operator);
  await operator.must("root", `shoal secret create ${backupSecret} -`, { input });
  const policy = random.chance(500) ? " --label shoal.policy=stack" : "";
  await operator.must("root", `shoal network create --driver overlay --label keep${policy} proxy`);
  for (const { user, stack, basePort, domain } of deployers) {
    const rights = `--stack ${stack} --share network:proxy --ports ${basePort}-${basePort + 9}`;
    await operator.must("root", `shoal user create ${user} --role deployer ${rights}`);
    if (operator.themes.has("routes"))
      await operator.must(
        "root",
        `shoal user update --grant-add domain:${domain} --grant-add domain:*.${domain} ${user}`,
      );
    if (stack !== "shop")
      await operator.must("root", `shoal user update --grant-add managers ${user}`);
    operator.note(`# ${user} gets a certificate from "shoal user context".`);
    if (await site.signIn(user, operator.manager())) continue;
    throw new BrokenPromise("valid-commands", "a user gets no certificate");
  }
  if (!operator.themes.has("projects")) return;
  const { user, stack, basePort } = projectDeployer;
  const rights = `--stack ${stack} --ports ${basePort}-${basePort + 1} --grant build`;
  await operator.must("root", `shoal user create ${user} --role deployer ${rights}`);
  await signIn(operator, user);
}

export async function tearDown(operator: Operator): Promise<void> {
  await settle(operator);
  for (const book of operator.books) await checkSnapshots(operator, book);
  const backedUp = operator.books.find(({ snapshots }) => snapshots.size > 0);
  if (backedUp !== undefined) await rehearseRestore(operator, backedUp);
  operator.requests.check(await operator.look());
  await removeProjects(operator);
  operator.requests.suspend();
  operator.note("# The operator removes everything.");
  if (operator.hasSwarmBackups) await operator.must("root", "shoal swarm update --backup ''");
  for (const { team, tasksMax } of operator.books) {
    if (tasksMax !== null) await operator.must("root", `shoal quota rm ${team.stack}`);
  }
  for (const { user } of deployers) await operator.must("root", `shoal user rm ${user}`);
  if (operator.themes.has("projects"))
    await operator.must("root", `shoal user rm ${projectDeployer.user}`);
  await removeEverything(operator, () => removeReceivers(operator));
}

/** Removes the swarm's objects, does the `next` work, and checks that the nodes hold nothing. */
export async function removeEverything(
  operator: Operator,
  next: () => Promise<void> = async () => {},
): Promise<void> {
  await operator.expect(
    "leftovers",
    "an object cannot be removed",
    () => removeObjects(operator),
    removalMsMax,
  );
  await next();
  const findLeftovers = async (state: SwarmState) => {
    // The former data of a removed volume may be listed as a kept copy only now.
    if (state.volumes.length > 0) await removeObjects(operator);
    return (await operator.site.findLeftovers()).slice(0, 30).join("\n") || null;
  };
  await operator.expect(
    "leftovers",
    "the nodes hold something of removed objects",
    findLeftovers,
    removalMsMax,
  );
}

/** Removes the objects that can be removed now. Describes those that it found, or returns null. */
async function removeObjects(operator: Operator): Promise<string | null> {
  const { site } = operator;
  const remove = async (command: string, names: readonly string[], node = operator.manager()) => {
    if (names.length === 0) return null;
    const { err } = await operator.run("root", `${command} ${names.join(" ")}`, { node });
    return `${command} ${names.join(" ")}: ${err}`;
  };
  const { services, tasks, volumes } = await operator.look();
  if (services.length > 0)
    return await remove(
      "docker service rm",
      services.map(({ Spec }) => Spec.Name),
    );
  if (tasks.length > 0)
    return `${tasks.length} tasks remain, such as ${JSON.stringify(tasks[0]?.Status)}`;
  type Row = {
    readonly Name?: string;
    readonly Spec?: { readonly Name: string };
    readonly Scope?: string;
    readonly Ingress?: boolean;
  };
  const list = (path: string) => site.get<Row[]>(operator.manager(), path);
  const networks = (await list("/networks")).filter(
    ({ Scope, Ingress }) => Scope === "swarm" && !Ingress,
  );
  const found = [
    await remove(
      "shoal network rm",
      networks.map(({ Name = "" }) => Name),
    ),
  ];
  if (site.isEarlierBuild) {
    for (const { Name, Node } of volumes) {
      if (Node === "") found.push(await remove("shoal volume forget", [Name]));
    }
  } else
    found.push(
      await remove(
        "shoal volume rm --force",
        volumes.map(({ Name }) => Name),
      ),
    );
  if (!site.isSimulated) {
    for (const node of operator.nodes)
      found.push(await remove("docker volume rm --force", await site.listVolumes(node), node));
  }
  for (const kind of ["secret", "config"]) {
    found.push(
      await remove(
        kind === "secret" ? "shoal secret rm" : "docker config rm",
        (await list(`/${kind}s`)).map(({ Spec }) => Spec?.Name ?? ""),
      ),
    );
  }
  return found.filter((text) => text !== null).join("\n") || null;
}
