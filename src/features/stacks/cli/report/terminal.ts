/** Shows a deployment on a terminal: what has ended scrolls, and what is in progress is redrawn below it. */
import { stripVTControlCharacters } from "node:util";
import { createLogUpdate } from "log-update";
import sliceAnsi from "slice-ansi";
import type { Cli } from "../../../../cli/cli.ts";
import { escapeLine, escapeText } from "../../../../cli/output/escape.ts";
import { type DeployEvent, DeploymentFailure, type Ending, type Renderer } from "./events.ts";
import { frameMs, type Look, Screen } from "./screen.ts";
import type { Summary } from "./summary.ts";

export class TerminalRenderer implements Renderer {
  readonly #cli: Cli;
  readonly #summary: Summary;
  readonly #screen: Screen;
  readonly #region: ReturnType<typeof createLogUpdate>;
  readonly #timer: NodeJS.Timeout;
  readonly #isFree: () => boolean;
  #printedPhases = 0;
  #isDrawn = false;
  #isPaused = false;

  /** `isFree` returns false while another program, such as ssh, may ask something on the terminal. */
  constructor(cli: Cli, summary: Summary, isFree: () => boolean) {
    this.#cli = cli;
    this.#summary = summary;
    this.#isFree = isFree;
    this.#screen = new Screen(summary, readLook(cli));
    // A cursor that is never hidden need not be restored, however the command ends.
    this.#region = createLogUpdate(cli.raw.out as NodeJS.WritableStream, { showCursor: true });
    this.#timer = setInterval(() => this.#draw(), frameMs).unref();
  }

  show(event: DeployEvent): void {
    this.#printPhases(false);
    if (event.kind === "warning") this.#print(this.#screen.warning(event.warning));
    else if (event.kind === "remark") this.#print([escapeLine(event.text)]);
    else if (event.kind === "build" && event.build.kind === "notice") {
      this.write("err", `${event.build.text}\n`);
    }
  }

  write(_stream: "out" | "err", text: string): void {
    if (text === "") return;
    this.#clear();
    this.#cli.raw.out.write(escapeText(text, new Set()));
  }

  pause(): () => void {
    this.#clear();
    this.#isPaused = true;
    return () => {
      this.#isPaused = false;
    };
  }

  finish(ending: Ending): boolean {
    clearInterval(this.#timer);
    this.#clear();
    this.#printPhases(ending.kind === "interrupted");
    const { notes } = this.#summary;
    if (notes !== "") this.write("out", `\n${notes.trimEnd()}\n`);
    const now = this.#cli.now();
    if (ending.kind === "success") this.#print(this.#screen.success(now));
    else if (ending.kind === "interrupted") this.#print(this.#screen.interruption(ending.advice));
    else if (ending.error instanceof DeploymentFailure) {
      this.#print(this.#screen.failure(ending.error, now));
      return true;
    } else this.#print([""]);
    return false;
  }

  #printPhases(isInterrupted: boolean): void {
    const ended = this.#summary.phases.filter(({ endedAt }) => endedAt !== null);
    for (const phase of ended.slice(this.#printedPhases)) {
      const lines = this.#screen.ended(phase, isInterrupted);
      // Only the output of a failure is worth more than one row for each line.
      this.#print(
        phase.hasFailed || phase.output.length === 0 ? lines : lines.map((line) => this.#fit(line)),
      );
    }
    this.#printedPhases = ended.length;
  }

  /** The terminal wraps these lines itself, so a URL or a command can be copied in one piece. */
  #print(lines: readonly string[]): void {
    if (lines.length === 0) return;
    this.#clear();
    this.#cli.raw.out.write(`${lines.join("\n")}\n`);
  }

  #draw(): void {
    if (this.#isPaused || !this.#isFree()) return;
    const rows = Math.max(1, (this.#cli.out.rows ?? 24) - 2);
    const lines = this.#screen.live(this.#cli.now(), rows);
    this.#region(lines.map((line) => this.#fit(line)).join("\n"));
    this.#isDrawn = true;
  }

  #clear(): void {
    if (this.#isDrawn) this.#region.clear();
    this.#isDrawn = false;
  }

  #fit(line: string): string {
    const width = Math.max(4, (this.#cli.out.columns ?? 80) - 1);
    const cut = sliceAnsi(line, 0, width);
    const fits = stripVTControlCharacters(cut) === stripVTControlCharacters(line);
    return fits ? line : `${sliceAnsi(line, 0, width - 3)}...`;
  }
}

function readLook({ env, out }: Cli): Look {
  const locale = env["LC_ALL"] || env["LC_CTYPE"] || env["LANG"] || "UTF-8";
  return {
    columns: () => out.columns ?? 80,
    hasColor: !env["NO_COLOR"],
    // The fonts of the Linux console lack the marks.
    hasUnicode: /utf-?8/i.test(locale) && env["TERM"] !== "linux",
  };
}
