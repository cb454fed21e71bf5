/** The images of a node, and their removal. */
import { type ComponentChild, h } from "preact";
import type { NodeImageJson } from "../../model/node-inventory.ts";
import type { Proposal, Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { formatAge, formatSize, plural, shortId, withoutDigest } from "./format.ts";
import { loader } from "./loader.ts";
import type { NodeRow } from "./overview.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";

/** A worker asks the managers about its images for each list. */
const reloadIntervalMs = 30_000;
const rowsMax = 200;

export function imagesSection(node: NodeRow, propose: Propose): ComponentChild {
  return loader("images", {
    load: () => apiRequest<NodeImageJson[]>("GET", `/shoal/v1/nodes/${node.id}/images`),
    intervalMs: reloadIntervalMs,
    render: (images) =>
      h(SearchableTable, {
        headers: ["Tags", "ID", "Size", "Age", "Used by", "Removal"],
        rows: images
          .toSorted((a, b) => b.Size - a.Size)
          .map((image) => toRow(node, image, propose)),
        rowsMax,
        emptyText:
          "This node has no images. It fetches them for its tasks after `shoal stack deploy`.",
      }),
  });
}

function toRow(node: NodeRow, image: NodeImageJson, propose: Propose): SearchableRow {
  const { ID, Names, Size, Created, Containers, Refusal } = image;
  const onClick = () => propose(proposeRemoval(node, image));
  return {
    key: ID,
    keywords: [ID, ...Names],
    facets: { Use: Containers > 0 ? "in use" : Refusal === "" ? "unused" : "kept" },
    cells: [
      h(
        "div",
        null,
        Names.length === 0
          ? "none"
          : Names.map((name) => h("div", { title: name }, withoutDigest(name))),
      ),
      h("code", null, formatId(image)),
      formatSize(Size),
      Created !== null && formatAge(Created),
      Containers === 0 ? "no container" : plural(Containers, "container"),
      Refusal === ""
        ? h("button", { "aria-label": `Remove ${formatName(image)}`, onClick }, "Remove")
        : h("span", { class: "why" }, `Not possible: ${Refusal}.`),
    ],
  };
}

function formatId({ ID }: NodeImageJson): string {
  return shortId(ID.replace("sha256:", ""));
}

function formatName(image: NodeImageJson): string {
  return withoutDigest(image.Names[0] ?? formatId(image));
}

function proposeRemoval(node: NodeRow, image: NodeImageJson): Proposal {
  const { ID, Names, Size, Pulled } = image;
  return {
    title: `Remove ${formatName(image)} from ${node.name}`,
    prepare: async () => ({
      preview: [
        h("p", null, `The image is deleted from this node, which frees up to ${formatSize(Size)}.`),
        Names.length > 1 && h("p", null, `All its tags are removed: ${Names.join(", ")}.`),
        Pulled
          ? h("p", null, "It can be pulled again for as long as its registry has it.")
          : h(
              "p",
              { class: "warning" },
              "It was not pulled from a registry under these tags, so this may be the only copy.",
            ),
      ],
      action: "Remove",
      isDangerous: true,
      run: async () => void (await apiRequest("DELETE", `/shoal/v1/nodes/${node.id}/images/${ID}`)),
    }),
  };
}
