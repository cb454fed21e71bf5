/** The verbs for the images of a node, and for the swarm's registry logins. */
import { confirm, outputOf } from "../judges/commands.ts";
import { BrokenPromise } from "../promises.ts";
import { teams } from "../stack-file.ts";
import { type Verb, when } from "./verb.ts";

/** This is the node's own loopback address, so that no request leaves the node. */
const registry = "localhost:9";
const emptyArchive = "\0".repeat(1024);
/** Each command exists with and without its group. */
const spellings = [
  { add: "shoal import", tag: "shoal tag", load: "shoal load", remove: "shoal rmi" },
  {
    add: "shoal image import",
    tag: "shoal image tag",
    load: "shoal image load",
    remove: "shoal image rm",
  },
];

const archiveImage: Verb = {
  name: "archive-image",
  theme: "images",
  weight: ({ operator }) => when(!operator.isDisturbed, 1),
  async run({ operator, random }) {
    const { add, tag, load, remove } = random.pick(spellings);
    const options = { node: random.pick(operator.nodes) };
    const must = (line: string) => outputOf(operator, "root", line, options);
    const [draft, final] = [`${registry}/tool:draft`, `${registry}/tool:final`];
    const inspect = (image: string) => `shoal image inspect --format {{.Id}} ${image}`;
    const archive = operator.site.provideFile(`The saved image ${random.id()} replaces this file.`);
    await must(`${add} ${operator.site.provideFile(emptyArchive)} ${draft}`);
    const id = await must(inspect(draft));
    await must(`${tag} ${draft} ${final}`);
    await must(`${remove} ${draft}`);
    await must(`docker save --output ${archive} ${final}`);
    await must(`${remove} ${final}`);
    const removed = await operator.run("root", inspect(id), options);
    confirm(removed.code !== 0, "an image exists after the removal of its last tag");
    await must(`${load} --input ${archive}`);
    const loaded = await must(inspect(final));
    await must(`${remove} ${final}`);
    confirm(loaded === id, "a loaded image has another ID than the saved one", `${id}\n${loaded}`);
  },
};

const logIn: Verb = {
  name: "registry-login",
  theme: "teams",
  needsRealNodes: true,
  weight: ({ operator }) => when(!operator.isDisturbed, 1),
  async run({ operator, book, stack, user }) {
    const [account, input] = [`account${operator.nextRelease()}`, "open-sesame"];
    const stranger = teams.find((team) => team !== book.team && team.user !== "root")?.user ?? "";
    const list = (viewer: string) => outputOf(operator, viewer, "shoal registry ls --format json");
    const login = `shoal registry login --username ${account} --password-stdin`;
    const target = `--stack ${stack} ${registry}`;
    await outputOf(operator, user, `${login} ${target}`, { input });
    const [own, other] = [await list(user), await list(stranger)];
    const logout = `shoal registry logout ${target}`;
    if ((await operator.run(stranger, logout)).code === 0) {
      throw new BrokenPromise("isolation", "a deployer removed the login of another stack");
    }
    await outputOf(operator, user, logout);
    if (other.includes(account)) {
      throw new BrokenPromise("isolation", "a deployer sees the login of another stack", other);
    }
    confirm(own.includes(account), "a stored login is not listed", own);
    confirm(!own.includes(input), "the list of logins shows a password");
    confirm(!(await list(user)).includes(account), "a removed login is still listed");
  },
};

export const imageVerbs: readonly Verb[] = [archiveImage, logIn];
