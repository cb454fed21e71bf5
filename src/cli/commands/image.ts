/** The image commands: `images`, `load`, `import`, `rmi` and the `image` group. */
import { failure } from "../../lib/errors.ts";
import type { ImageSummaryJson } from "../../specs/engine-types.ts";
import { parseFilterFlags } from "../../specs/values.ts";
import { type Cli, printLine } from "../cli.ts";
import { filterQuery } from "../client.ts";
import type { CommandSpec, GroupSpec } from "../command.ts";
import { filterFlag, inspectFormatFlag, listFormatFlag, quietFlag } from "../common-flags.ts";
import { forEach } from "../each.ts";
import { loadArchive, openFile, printProgress } from "../image-archive.ts";
import { inspectAll } from "../output/inspect.ts";
import { type ListLayout, renderList } from "../output/list.ts";
import { humanSize, shortId, timeAgo } from "../output/units.ts";

interface ImageRow {
  readonly image: ImageSummaryJson;
  readonly repository: string;
  readonly tag: string;
  readonly digest: string;
}

const list: Omit<CommandSpec, "name"> = {
  usage: "[OPTIONS] [REPOSITORY[:TAG]]",
  summary: "List images",
  arguments: [0, 1],
  flags: [
    {
      name: "all",
      short: "a",
      kind: "bool",
      help: "Show all images (default hides intermediate images)",
    },
    { name: "digests", kind: "bool", help: "Show digests" },
    filterFlag,
    listFormatFlag,
    { name: "no-trunc", kind: "bool", help: "Don't truncate output" },
    quietFlag("Only show image IDs"),
  ],
  run: async ({ cli, args, flags }) => {
    const filters = { ...parseFilterFlags(flags.list("filter")) };
    if (args[0] !== undefined) filters["reference"] = { ...filters["reference"], [args[0]]: true };
    const images = await cli.engine().json<ImageSummaryJson[]>("GET", "/images/json", {
      query: {
        all: flags.isEnabled("all") ? "1" : null,
        filters: Object.keys(filters).length > 0 ? filterQuery(filters) : null,
      },
    });
    const showDigests = flags.isEnabled("digests");
    const rows = images.flatMap((image) => imageRows(image, showDigests));
    cli.out.write(
      renderList(layout(cli, flags.isEnabled("no-trunc"), showDigests), rows, {
        format: flags.text("format"),
        quiet: flags.isEnabled("quiet"),
      }),
    );
    return 0;
  },
};

const load: CommandSpec = {
  name: "load",
  usage: "[OPTIONS]",
  summary: "Load an image from a tar archive or STDIN",
  arguments: [0, 0],
  flags: [
    {
      name: "input",
      short: "i",
      kind: "string",
      help: "Read from tar archive file, instead of STDIN",
    },
    {
      name: "platform",
      kind: "string",
      help: 'Load only the given platform variant. Formatted as "os[/arch[/variant]]" (e.g., "linux/amd64")',
    },
    quietFlag("Suppress the load output"),
  ],
  run: async ({ cli, flags }) => {
    const file = flags.text("input");
    if (file === null && cli.input().isTTY === true) {
      throw failure("invalid", "requested load from stdin, but stdin is empty");
    }
    await loadArchive(cli, file === null ? cli.input() : openFile(file), {
      quiet: flags.isEnabled("quiet"),
      platform: flags.text("platform"),
    });
    return 0;
  },
};

const importImage: CommandSpec = {
  name: "import",
  usage: "[OPTIONS] file|URL|- [REPOSITORY[:TAG]]",
  summary: "Import the contents from a tarball to create a filesystem image",
  arguments: [1, 2],
  flags: [
    {
      name: "change",
      short: "c",
      kind: "list",
      help: "Apply Dockerfile instruction to the created image",
    },
    { name: "message", short: "m", kind: "string", help: "Set commit message for imported image" },
    { name: "platform", kind: "string", help: "Set platform if server is multi-platform capable" },
  ],
  run: async ({ cli, args, flags }) => {
    const [source = "", reference = ""] = args;
    const isUrl = /^https?:\/\//.test(source);
    const colonIndex = reference.lastIndexOf(":");
    const isTagged = colonIndex > reference.lastIndexOf("/");
    const changes = flags.list("change").map((change) => `changes=${encodeURIComponent(change)}`);
    const path = `/images/create${changes.length > 0 ? `?${changes.join("&")}` : ""}`;
    const response = await cli.engine().stream("POST", path, {
      query: {
        fromSrc: isUrl ? source : "-",
        repo: isTagged ? reference.slice(0, colonIndex) : reference || null,
        tag: isTagged ? reference.slice(colonIndex + 1) : null,
        message: flags.text("message"),
        platform: flags.text("platform"),
      },
      ...(isUrl ? {} : { stream: source === "-" ? cli.input() : openFile(source) }),
      headers: { "content-type": "text/plain" },
    });
    await printProgress(cli, response, false);
    return 0;
  },
};

const remove: Omit<CommandSpec, "name"> = {
  usage: "[OPTIONS] IMAGE [IMAGE...]",
  summary: "Remove one or more images",
  arguments: [1, null],
  flags: [
    { name: "force", short: "f", kind: "bool", help: "Force removal of the image" },
    { name: "no-prune", kind: "bool", help: "Do not delete untagged parents" },
  ],
  run: async ({ cli, args, flags }) =>
    await forEach(cli, args, async (image) => {
      const removed = await cli
        .engine()
        .json<{ Untagged?: string; Deleted?: string }[]>("DELETE", `/images/${imagePath(image)}`, {
          query: {
            force: flags.isEnabled("force") ? "1" : null,
            noprune: flags.isEnabled("no-prune") ? "1" : null,
          },
        });
      for (const { Untagged, Deleted } of removed ?? []) {
        printLine(
          cli,
          Deleted === undefined ? `Untagged: ${Untagged ?? ""}` : `Deleted: ${Deleted}`,
        );
      }
    }),
};

const inspect: CommandSpec = {
  name: "inspect",
  usage: "[OPTIONS] IMAGE [IMAGE...]",
  summary: "Display detailed information on one or more images",
  arguments: [1, null],
  flags: [inspectFormatFlag],
  run: async ({ cli, args, flags }) =>
    await inspectAll(cli, args, flags.text("format"), (image) =>
      cli.engine().json("GET", `/images/${imagePath(image)}/json`),
    ),
};

const tag: CommandSpec = {
  name: "tag",
  usage: "SOURCE_IMAGE[:TAG] TARGET_IMAGE[:TAG]",
  summary: "Create a tag TARGET_IMAGE that refers to SOURCE_IMAGE",
  arguments: [2, 2],
  run: async ({ cli, args }) => {
    const [source = "", target = ""] = args;
    const colonIndex = target.lastIndexOf(":");
    const isTagged = colonIndex > target.lastIndexOf("/");
    await cli.engine().json("POST", `/images/${imagePath(source)}/tag`, {
      query: {
        repo: isTagged ? target.slice(0, colonIndex) : target,
        tag: isTagged ? target.slice(colonIndex + 1) : "latest",
      },
    });
    return 0;
  },
};

export const imageSubcommands: GroupSpec["commands"] = [
  { ...importImage, helpAliases: ["shoal import"] },
  inspect,
  { ...load, helpAliases: ["shoal load"] },
  { ...list, name: "ls", aliases: ["list"], helpAliases: ["shoal image list", "shoal images"] },
  {
    ...remove,
    name: "rm",
    aliases: ["remove"],
    helpAliases: ["shoal image remove", "shoal rmi"],
  },
  { ...tag, helpAliases: ["shoal tag"] },
];
export const imageCommands: readonly CommandSpec[] = [
  { ...list, name: "images", helpAliases: ["shoal image ls", "shoal image list"] },
  { ...load, helpAliases: ["shoal image load"] },
  { ...importImage, helpAliases: ["shoal image import"] },
  { ...remove, name: "rmi", helpAliases: ["shoal image rm", "shoal image remove"] },
  { ...tag, helpAliases: ["shoal image tag"] },
];

/**
 * Encodes an image reference for a URL path. Slashes stay unescaped, because the route expects
 * them.
 */
function imagePath(reference: string): string {
  return encodeURIComponent(reference)
    .replace(/%2F/g, "/")
    .replace(/%3A/g, ":")
    .replace(/%40/g, "@");
}

function imageRows(image: ImageSummaryJson, digests: boolean): ImageRow[] {
  const tags = image.RepoTags ?? [];
  const findDigest = (repository: string): string =>
    (image.RepoDigests ?? []).find((entry) => entry.startsWith(`${repository}@`))?.split("@")[1] ??
    "<none>";
  const rows = tags
    .filter((reference) => reference !== "<none>:<none>")
    .map((reference) => {
      const colonIndex = reference.lastIndexOf(":");
      const repository = reference.slice(0, colonIndex);
      return {
        image,
        repository,
        tag: reference.slice(colonIndex + 1),
        digest: findDigest(repository),
      };
    });
  if (rows.length > 0) return rows;
  const [repository = "<none>", digest = "<none>"] = (image.RepoDigests ?? [])[0]?.split("@") ?? [];
  return [{ image, repository, tag: "<none>", digest: digests ? digest : "<none>" }];
}

function layout(cli: Cli, noTrunc: boolean, digests: boolean): ListLayout<ImageRow> {
  return {
    columns: {
      Containers: {
        header: "CONTAINERS",
        value: ({ image }) => ((image.Containers ?? -1) < 0 ? "N/A" : String(image.Containers)),
      },
      CreatedAt: { header: "CREATED AT", value: ({ image }) => formatUtcTime(image.Created) },
      CreatedSince: { header: "CREATED", value: ({ image }) => timeAgo(image.Created, cli.now()) },
      Digest: { header: "DIGEST", value: ({ digest }) => digest },
      ID: { header: "IMAGE ID", value: ({ image }) => (noTrunc ? image.Id : shortId(image.Id)) },
      Repository: { header: "REPOSITORY", value: ({ repository }) => repository },
      SharedSize: { header: "SHARED SIZE", value: () => "N/A" },
      Size: { header: "SIZE", value: ({ image }) => humanSize(image.Size) },
      Tag: { header: "TAG", value: ({ tag: name }) => name },
      UniqueSize: { header: "UNIQUE SIZE", value: () => "N/A" },
      VirtualSize: { header: "SIZE", value: ({ image }) => humanSize(image.Size) },
    },
    table: digests
      ? ["Repository", "Tag", "Digest", "ID", "CreatedSince", "Size"]
      : ["Repository", "Tag", "ID", "CreatedSince", "Size"],
    quiet: "ID",
  };
}

/** Formats Unix seconds as `2026-11-20 15:01:07 +0000 UTC`. */
export function formatUtcTime(seconds: number): string {
  return `${new Date(seconds * 1000).toISOString().slice(0, 19).replace("T", " ")} +0000 UTC`;
}
