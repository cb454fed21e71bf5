/** The files of a volume or of one of its snapshots. The URL has the path and the snapshot. */
import { type ComponentChild, h } from "preact";
import type { FileJson, FileListingJson } from "../../features/volumes/model/volume-files.ts";
import { emptyState } from "./empty-state.ts";
import { apiRequest } from "./engine.ts";
import { formatSize } from "./format.ts";
import { field, linkWithQuery, onSubmit } from "./forms.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { factList, SearchableTable } from "./table.ts";
import { toFieldTime } from "./time-range.ts";
import { DownloadButton, type FileLocation, filePreview } from "./volume-file-content.ts";
import { volumeApiPath, volumeLink } from "./volume-proposals.ts";

const shownFilesMax = 200;

export function filesLink({ volume, snapshot, path }: FileLocation): string {
  return linkWithQuery(`${volumeLink(volume)}/files`, { snapshot, path });
}

export function filesSection(volume: string, query: URLSearchParams): ComponentChild {
  if (!hasRole("deployer")) return emptyState("Reading files requires the role deployer.");
  const names = (query.get("path") ?? "").split("/").filter((name) => name !== "");
  const parameters = { snapshot: query.get("snapshot") ?? "", path: joinPath(names) };
  const place = { volume, ...parameters };
  const url = linkWithQuery(`${volumeApiPath(volume)}/files`, parameters);
  return h("section", { class: "files", "aria-label": "Files" }, [
    originNote(place),
    breadcrumbs(place, names),
    loader(url, {
      load: () => apiRequest<FileListingJson>("GET", url),
      isExpensive: true,
      render: (file) =>
        file.Type === "directory" ? directoryTable(file, place) : fileDetails(file, place),
    }),
  ]);
}

function joinPath(names: readonly string[]): string {
  return names.map((name) => `/${name}`).join("");
}

/** Makes control characters visible, and keeps a name from changing the direction of the text. */
function formatName(name: string): string {
  return name.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (character) =>
    character === "\n" ? "\\n" : `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

function originNote(place: FileLocation): ComponentChild {
  if (place.snapshot === "") {
    return h(
      "p",
      { class: "why" },
      "These are the current files, which tasks may change during a download. For a consistent copy, browse a snapshot.",
    );
  }
  return h("p", null, [
    "These are the files of snapshot ",
    h("code", null, place.snapshot.slice(0, 8)),
    ". ",
    h("a", { href: filesLink({ ...place, snapshot: "" }) }, "Show the current files"),
  ]);
}

function breadcrumbs(place: FileLocation, names: readonly string[]): ComponentChild {
  const items = [place.volume, ...names].map((name, depth) => {
    const href = filesLink({ ...place, path: joinPath(names.slice(0, depth)) });
    const current = depth === names.length ? "page" : undefined;
    return h("li", null, h("a", { href, "aria-current": current }, formatName(name)));
  });
  return h("nav", { "aria-label": "Path" }, h("ol", null, items));
}

function directoryTable(
  { Entries, Truncated }: FileListingJson,
  place: FileLocation,
): ComponentChild {
  const locate = (name = "") => ({ ...place, path: `${place.path}/${name}` });
  const rank = ({ Type }: FileJson) => (Type === "directory" ? 0 : 1);
  const rows = Entries.toSorted((a, b) => rank(a) - rank(b)).map((file, index) => {
    const { Name, Type, Size, Mode, LinkTarget } = file;
    const name = formatName(Name);
    return {
      key: String(index),
      keywords: [name],
      cells: [
        h("span", null, [
          h("a", { href: filesLink(locate(Name)) }, Type === "directory" ? `${name}/` : name),
          LinkTarget !== null && ` → ${formatName(LinkTarget)}`,
        ]),
        Type,
        Size === null ? "" : formatSize(Size),
        h("code", null, Mode),
        modificationTime(file),
        Type === "file" && h(DownloadButton, { place: locate(Name), name }),
      ],
    };
  });
  const open = onSubmit(({ file }) => location.assign(filesLink(locate(file))));
  return [
    Truncated && [
      h(
        "p",
        null,
        `The directory has more than these ${Entries.length} entries. You can open any other one by its name.`,
      ),
      h("form", { class: "fields", onSubmit: open }, [
        field("Name", h("input", { name: "file", required: true })),
        h("button", null, "Open"),
      ]),
    ],
    h(SearchableTable, {
      headers: ["Name", "Type", "Size", "Mode", "Modified", "Actions"],
      rows,
      rowsMax: shownFilesMax,
      emptyText:
        place.snapshot === ""
          ? "This directory is empty. Copy files into a task with `docker cp`."
          : "This directory was empty.",
    }),
  ];
}

function fileDetails(file: FileJson, place: FileLocation): ComponentChild {
  const { Name, Type, Size, Mode, LinkTarget } = file;
  return [
    factList({
      Type,
      Target: LinkTarget && formatName(LinkTarget),
      Size: Size !== null && formatSize(Size),
      Mode: h("code", null, Mode),
      Modified: modificationTime(file),
    }),
    Type === "file"
      ? [h("p", null, h(DownloadButton, { place, name: formatName(Name) })), filePreview(place)]
      : emptyState("Only regular files can be read. Symbolic links are not followed."),
  ];
}

function modificationTime({ ModifiedAt }: FileJson): ComponentChild {
  return ModifiedAt && h("time", { title: ModifiedAt }, toFieldTime(ModifiedAt));
}
