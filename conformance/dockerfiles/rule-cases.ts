/** Fixed cases in which the two builders differ, or in which a near miss builds another image. */
import { createHash } from "node:crypto";
import { type DockerfileCase, repository, servedFiles, server } from "./case.ts";

const lines = (...parts: readonly string[]) => parts.join("\n");
const sum = createHash("sha256")
  .update(servedFiles["file.txt"] ?? "")
  .digest("hex");
const workspace = {
  "package.json": "root\n",
  "pkgs/x/package.json": "x\n",
  "pkgs/y/package.json": "y\n",
  "pkgs/y/i.js": "code\n",
};
const archive = { "a.tgz": "@packed.tar.gz", "files.tgz": "@files.tgz" };

/** Each is built with BuildKit and with the classic builder. */
const bothBuilders: readonly DockerfileCase[] = [
  {
    name: "the arguments of a parent stage",
    text: lines(
      ...["FROM busybox AS base", "ARG API_URL", "FROM base"],
      ...['RUN echo "api=$API_URL" >/bundle.js', "ENV SEEN=$API_URL"],
    ),
    flags: ["--build-arg", "API_URL=https://api.shop.test"],
  },
  {
    name: "ARG after ENV",
    text: "ENV NODE_ENV=development\nARG NODE_ENV=production\nENV NODE_ENV=$NODE_ENV",
  },
  { name: "ARG without a value after one with it", text: "ARG A=1\nARG A\nENV B=[$A]" },
  { name: "WORKDIR with a final slash", text: "WORKDIR /app/\nRUN pwd > /out/pwd" },
  { name: "a source outside of the context", text: "COPY ../a.txt /x/" },
  { name: "a wildcard without a match", text: "COPY none* /x/" },
  { name: "a wildcard in a missing directory", text: "COPY dist/* /x/" },
  { name: "several sources and no final slash", text: "COPY a.txt b.txt /x" },
  { name: "an owner that does not exist", text: "COPY --chown=missing a.txt /x" },
  { name: "a URL without a path", text: `ADD ${server} /tmp/rustup.sh` },
  { name: "a URL without a name into a directory", text: `ADD ${server} /tmp/` },
  { name: "the owners of an archive", text: "ADD --chown=9:9 a.tgz /t/", files: archive },
  { name: "an archive through existing directories", text: "ADD files.tgz /", files: archive },
  {
    name: "a proxy",
    text: "RUN env | grep -i proxy | sort > /out/env",
    flags: ["--build-arg", "http_proxy=http://proxy.test"],
  },
];

const heredocs: readonly DockerfileCase[] = [
  {
    name: "a copied heredoc keeps its quotes",
    text: lines("COPY <<EOF /config.json", '{"name": "a b"}', "# it's", 'exec "\\$@" $PATH', "EOF"),
  },
  { name: "a heredoc before its command", text: "RUN <<EOF cat >/app.conf\nport=80\nEOF" },
  { name: "a heredoc for sh -e", text: "RUN <<EOT sh -e\nfalse\ntouch /x\nEOT" },
  { name: "a heredoc for awk", text: "RUN <<EOT awk -f - /etc/group >/x\n{ print NR }\nEOT" },
];

const copies: readonly DockerfileCase[] = [
  { name: "parents at any depth", text: "COPY --parents **/package.json /one/", files: workspace },
  { name: "parents after a pivot", text: "COPY --parents pkgs/./y/i.js /d/", files: workspace },
  {
    name: "parents keep their owners and modes",
    text: lines(
      ...["FROM busybox AS s", "RUN mkdir -m 750 /a /a/b && touch /a/b/c && chown -R 5:6 /a"],
      ...["FROM busybox", "COPY --from=s --parents /a/b /d/"],
    ),
  },
  { name: "parents of a missing file", text: "COPY --parents dir/none /d/" },
  {
    name: "a hard link whose first name is excluded",
    text: "COPY --exclude=one.txt dir /x",
    files: { "dir/same": "=>dir/one.txt", "dir/same2": "=>dir/one.txt" },
  },
  { name: "--exclude and a source that it matches", text: "COPY --exclude=a.txt *.txt /x/" },
  { name: "--link follows no link", text: "COPY --link a.txt /lib/" },
  { name: "the name of an owner without an image", text: "FROM scratch\nCOPY --chown=app a.txt /" },
  {
    name: "symbolic modes and special bits",
    text: [
      "FROM busybox AS modes",
      "RUN mkdir -p /m/all /m/none && chmod 7777 /m/all && chmod 500 /m/none",
      "FROM busybox",
      ..."g=u u=o =u a=rx =rx o= o+t o-t u+t g-t +wt =t a=rt g=rs +s"
        .split(" ")
        .map((mode, index) => `COPY --from=modes --chmod=${mode} /m /x/${index}`),
    ].join("\n"),
  },
  {
    name: "a wildcard without a match in a directory, beside a tmpfs mount",
    text: "RUN --mount=type=tmpfs,target=/m true\nCOPY a.txt dir/none* /x/",
  },
  {
    name: "--parents of an excluded file, beside an exception",
    text: "COPY --parents --exclude=*.txt --exclude=!dir/two a.txt /x/",
  },
  {
    name: "--chmod of a repository's directory",
    text: [
      "go-rwx /x/y/z",
      "go-rwx /w/",
      "g=u /out",
      "1750 /srv/shared/a/b",
      "$UNSET /srv/shared/c",
    ]
      .map((words) => `ADD --chmod=${words.replace(" ", ` ${repository} `)}`)
      .join("\n"),
  },
  { name: "--chmod of new directories", text: "COPY --chmod=700 a.txt /x/y/" },
  {
    name: "a checksum with a variable",
    text: `ARG SUM=${sum}\nADD --checksum=sha256:$SUM ${server}/file.txt /tmp/`,
  },
  {
    name: "a wrong checksum",
    text: `ADD --checksum=sha256:${"0".repeat(64)} ${server}/file.txt /tmp/`,
  },
  { name: "a checksum of a local file", text: `ADD --checksum=sha256:${sum} a.txt /tmp/` },
  { name: "a repository", text: `ADD ${repository}#v1:sub /x` },
  { name: "a repository at another commit", text: `ADD --checksum=0123456 ${repository}#v1 /x` },
];

const mounts: readonly DockerfileCase[] = [
  { name: "an agent that is not forwarded", text: "RUN --mount=type=ssh echo $SSH_AUTH_SOCK >/x" },
  ...[100, 200].map((count) => ({
    name: `a limit of ${count} files is an input of the step`,
    text: "RUN ulimit -n >/x",
    flags: ["--ulimit", `nofile=${count}:${count}`],
  })),
  {
    name: "variables in a mount",
    text: "ARG UID=7\nRUN --mount=type=cache,target=/c,uid=$UID,mode=0$UID$UID$UID stat -c %a:%u /c >/x",
  },
  {
    name: "a cache that starts from a stage",
    text: lines(
      ...["FROM busybox AS s", "RUN mkdir /seed && echo seed >/seed/f", "FROM busybox"],
      "RUN --mount=type=cache,from=s,source=/seed,target=/seeded cp /seeded/f /x",
    ),
  },
  {
    name: "one cache for two owners",
    text: lines(
      "RUN --mount=type=cache,target=/two touch /two/root",
      "USER 7",
      "RUN --mount=type=cache,target=/two,uid=7 touch /two/seven && ls /two >/out/x",
    ),
  },
];

const other = { "other/kept": "kept\n", "other/left": "left\n", "other/.dockerignore": "left\n" };
const stages: readonly DockerfileCase[] = [
  {
    name: "a trigger copies from a stage",
    text: lines(
      ...["FROM busybox AS tool", "COPY b.txt /t", "FROM busybox AS base"],
      ...["ONBUILD COPY --from=tool /t /t", "FROM base"],
    ),
  },
  {
    name: "a context replaces a stage",
    text: "FROM busybox AS one\nRUN false\nFROM one",
    flags: ["--build-context", "one=docker-image://configured"],
  },
  {
    name: "a context replaces an image under another spelling",
    text: "FROM docker.io/library/busybox:latest",
    flags: ["--build-context", "busybox=docker-image://configured"],
  },
  {
    name: "a directory as the base, with its own ignore file",
    text: "FROM other\nENV A=1",
    flags: ["--build-context", "other=CONTEXT/other"],
    files: other,
  },
  {
    name: "the name of the last stage",
    text: "FROM busybox AS last\nARG TARGETSTAGE\nENV A=$TARGETSTAGE",
  },
];

/** docs/reference/builds.md lists these. */
const deviations: readonly DockerfileCase[] = [
  {
    name: "an archive with a file in place of a full directory",
    text: "RUN mkdir -p /x/one.txt/a\nADD a.tgz /x",
    files: archive,
  },
  { name: "a query in a Git address", text: `ADD ${repository}?tag=v1 /x` },
  {
    name: "a variable in --from",
    text: "ARG I=busybox\nFROM busybox\nCOPY --from=$I /etc/group /x",
  },
  { name: "--link with the name of an owner", text: "COPY --link --chown=app a.txt /x" },
  { name: "a check that is an error", text: "# check=error=true\nFROM busybox\nMAINTAINER a" },
];

export const ruleCases: readonly DockerfileCase[] = [
  ...bothBuilders,
  ...bothBuilders.map((one) => ({
    ...one,
    name: `${one.name} (classic)`,
    isClassic: true as const,
  })),
  ...heredocs,
  ...copies,
  ...mounts,
  ...stages,
  ...deviations,
];
