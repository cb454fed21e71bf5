/** The preview and the download of a file in a volume or a snapshot. */
import { Component, type ComponentChild, h } from "preact";
import { emptyState } from "./empty-state.ts";
import { jsonRequest, requireSuccess } from "./engine.ts";
import { errorText, formatSize } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { loader } from "./loader.ts";
import { request } from "./session.ts";
import { volumeApiPath } from "./volume-proposals.ts";

export interface FileLocation {
  readonly volume: string;
  /** It is empty for the volume's current files. */
  readonly snapshot: string;
  /** It is empty for the root. */
  readonly path: string;
}

const previewBytesMax = 64_000;

function contentUrl({ volume, snapshot, path }: FileLocation, length = ""): string {
  return linkWithQuery(`/api${volumeApiPath(volume)}/file`, { snapshot, path, length });
}

async function readStart(place: FileLocation, length: number): Promise<Uint8Array> {
  const response = await requireSuccess(await request(contentUrl(place, String(length))));
  return new Uint8Array(await response.arrayBuffer());
}

export function filePreview(place: FileLocation): ComponentChild {
  return loader("preview", {
    // One more byte tells whether the file continues.
    load: () => readStart(place, previewBytesMax + 1),
    isExpensive: true,
    render(bytes) {
      if (bytes.length === 0) return emptyState("This file is empty.");
      if (bytes.includes(0)) return emptyState("This is not a text file. Download it to read it.");
      const isPartial = bytes.length > previewBytesMax;
      const text = new TextDecoder().decode(bytes.subarray(0, previewBytesMax), {
        stream: isPartial,
      });
      return [
        isPartial &&
          h("p", { class: "why" }, `The preview shows the first ${formatSize(previewBytesMax)}.`),
        h("pre", { role: "region", "aria-label": "Preview", tabIndex: 0 }, text),
      ];
    },
  });
}

interface Props {
  readonly place: FileLocation;
  readonly name: string;
}
interface State {
  isStarting: boolean;
  error: string;
}

/** Hands the download to the browser, which writes it to disk and shows its progress or its failure. */
export class DownloadButton extends Component<Props, State> {
  override state: State = { isStarting: false, error: "" };

  async #start(): Promise<void> {
    if (this.state.isStarting) return;
    const { place } = this.props;
    this.setState({ isStarting: true, error: "" });
    try {
      // A browser does not show why a server has refused a download.
      await readStart(place, 1);
      const ticket = await jsonRequest<string>(
        "POST",
        linkWithQuery("/download", { url: contentUrl(place) }),
      );
      Object.assign(document.createElement("a"), {
        href: `/download/${ticket}`,
        download: "",
      }).click();
    } catch (error) {
      this.setState({ error: errorText(error) });
    }
    this.setState({ isStarting: false });
  }

  override render({ name }: Props, { isStarting, error }: State): ComponentChild {
    const props = { "aria-label": `Download ${name}`, "aria-busy": isStarting };
    return [
      h(
        "button",
        { ...props, onClick: () => void this.#start() },
        isStarting ? "Starting…" : "Download",
      ),
      error !== "" && h("span", { class: "error", role: "alert" }, error),
    ];
  }
}
