// Manual pages and shell completion, made from what the commands say with --help.
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { Writable } from "node:stream";

/** Help of `shoal` and of every command below it: [path, text] each. */
export async function shoalHelp(runShoal) {
  const pages = [];
  async function visit(path) {
    const text = await outputOf(runShoal, [...path.slice(1), "--help"]);
    pages.push([path.join(" "), text]);
    for (const name of commandsIn(text)) await visit([...path, name]);
  }
  await visit(["shoal"]);
  return pages;
}

/** Help of a program that is run, in the form that `shoal` gives its own. */
export function programHelp(program) {
  const { status, stdout, stderr } = spawnSync(program, ["--help"], { encoding: "utf8" });
  if (status !== 0) throw new Error(`${program} --help ended with ${status}: ${stderr}`);
  const text = stdout.replace(/^NAME:\n.* - (.*)\n\nUSAGE:\n +(.*)\n/, "Usage:  $2\n\n$1\n");
  return [basename(program), text];
}

async function outputOf(runShoal, words) {
  let text = "";
  const out = new Writable({
    write(chunk, _encoding, done) {
      text += chunk;
      done();
    },
  });
  const terminal = { out, err: out, input: () => process.stdin, env: {}, now: () => Date.now() };
  const code = await runShoal(words, terminal, new AbortController().signal);
  if (code !== 0) throw new Error(`shoal ${words.join(" ")} ended with ${code}: ${text}`);
  return text;
}

/** Parts of a help text: what stands before the first title, then title and lines of each. */
function sectionsOf(text) {
  const sections = [{ title: "", lines: [] }];
  for (const line of text.trimEnd().split("\n")) {
    const title = /^([A-Za-z][A-Za-z ]*):$/.exec(line)?.[1];
    if (title === undefined) sections.at(-1).lines.push(line);
    else sections.push({ title, lines: [] });
  }
  return sections;
}

function commandsIn(text) {
  return sectionsOf(text)
    .filter(({ title }) => /Commands$/.test(title))
    .flatMap(({ lines }) => lines)
    .flatMap((line) => /^ {2}(\S+) +/.exec(line)?.[1] ?? []);
}

function flagsIn(text) {
  return text
    .split("\n")
    .flatMap((line) => /^ {2}(?:(-\w), | {4})(--[\w-]+)/.exec(line)?.slice(1) ?? [])
    .filter(Boolean);
}

/** Writes man/manN/NAME.N below `share`; `section` is N. */
export function writeManual(share, section, version, [path, text]) {
  const name = path.replaceAll(" ", "-");
  const [{ lines }, ...sections] = sectionsOf(text);
  const usage = lines.find((line) => line.startsWith("Usage: "));
  const words = lines.filter((line) => line !== usage).join("\n").trim();
  const summary = words.split("\n")[0].replace(/\.$/, "");
  const part = (title, body) => `.SH ${title.toUpperCase()}\n.nf\n${roff(body)}\n.fi\n`;
  const page = [
    `.TH "${name.toUpperCase()}" "${section}" "" "Shoal ${version}" "Shoal"\n`,
    `.SH NAME\n${roff(name)} \\- ${roff(summary)}\n`,
    usage === undefined ? "" : part("Synopsis", usage.replace(/^Usage: +/, "")),
    words === "" ? "" : part("Description", words),
    ...sections.map(({ title, lines: body }) => part(title, body.join("\n").trimEnd())),
  ].join("");
  const folder = join(share, `man/man${section}`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, `${name}.${section}`), page);
}

function roff(text) {
  return text.replaceAll("\\", "\\e").replaceAll("-", "\\-").replace(/^([.'])/gm, "\\&$1");
}

/** Writes the completion of `shoal` for each shell, where its packages look for it, and that of shoald's flags for bash. */
export async function writeCompletion(share, runShoal, [, daemonHelp]) {
  const places = {
    bash: "bash-completion/completions/shoal",
    zsh: "zsh/vendor-completions/_shoal",
    fish: "fish/vendor_completions.d/shoal.fish",
  };
  for (const [shell, place] of Object.entries(places)) {
    mkdirSync(dirname(join(share, place)), { recursive: true });
    writeFileSync(join(share, place), await outputOf(runShoal, ["completion", shell]));
  }
  const daemon = join(share, "bash-completion/completions/shoald");
  writeFileSync(daemon, `complete -o default -W "${flagsIn(daemonHelp).join(" ")}" shoald\n`);
}
