/** Fixed cases for all instructions. */
import type { DockerfileCase } from "./case.ts";
import { ruleCases } from "./rule-cases.ts";

const heredocs: readonly DockerfileCase[] = [
  {
    name: "a heredoc is a script",
    text: "RUN <<EOF\necho one > /o\necho two >> /o\nEOF",
  },
  {
    name: "a heredoc is a command's input",
    text: "RUN cat > /o <<EOF\nhome is $HOME\nEOF",
  },
  {
    name: "a quoted heredoc is not expanded",
    text: "RUN cat > /o <<'EOF'\n$HOME\nEOF",
  },
  {
    name: "a heredoc without its leading tabs",
    text: "RUN cat > /o <<-EOF\n\ttabbed\n\tEOF",
  },
  {
    name: "a script with its own interpreter",
    text: "RUN <<EOF\n#!/bin/ash\necho ash > /o\nEOF",
  },
  {
    name: "files out of heredocs",
    text: "ENV W=world\nCOPY <<one <<'two' /d/\nhello $W\none\nhello $W\ntwo",
  },
];

const copies: readonly DockerfileCase[] = [
  { name: "one file", text: "COPY a.txt /x" },
  { name: "a file into a directory", text: "COPY a.txt /x/" },
  { name: "several files", text: "COPY a.txt b.txt /x/" },
  { name: "a directory gives its contents", text: "COPY dir /x" },
  { name: "an empty directory", text: "COPY empty /x/y" },
  { name: "the whole context", text: "COPY . /x" },
  { name: "a pattern", text: "COPY *.txt /x/" },
  { name: "a pattern of one letter", text: "COPY ?.txt /x/" },
  { name: "a pattern that finds directories", text: "COPY d* /x/" },
  { name: "a name with a space", text: 'COPY ["with space.txt", "/x y"]' },
  { name: "an escaped bracket", text: "COPY odd[[]1].txt /x" },
  { name: "a name in another script", text: "COPY grüße.txt /ü/" },
  { name: "a link is followed when it is named", text: "COPY link /x" },
  { name: "a link in a directory stays one", text: "COPY . /x/\nRUN rm -r /x/dir" },
  { name: "a directory link that is named", text: "COPY dirlink /x/" },
  { name: "a target through a link", text: "RUN mkdir /r && ln -s /r /l\nCOPY dir /l/" },
  { name: "a relative target", text: "WORKDIR /w/v\nCOPY a.txt n\nCOPY b.txt ./m/" },
  { name: "a target with dots", text: "COPY a.txt /x/../y" },
  { name: "over an existing file", text: "COPY a.txt /x\nCOPY b.txt /x" },
  { name: "into an existing directory", text: "COPY dir /x\nCOPY a.txt /x\nCOPY dir /x/deep" },
  { name: "an owner by number", text: "COPY --chown=7:8 dir /x/y" },
  { name: "an owner by name", text: "COPY --chown=nobody:nogroup a.txt /x/" },
  { name: "an owner without a group", text: "COPY --chown=nobody a.txt /x" },
  { name: "a mode", text: "COPY --chmod=751 dir /x" },
  { name: "modes of the context", text: "COPY run.sh /x\nRUN /x" },
  {
    name: "from a stage",
    text: "FROM busybox AS s\nRUN echo s > /s\nFROM busybox\nCOPY --from=s /s /t",
  },
  {
    name: "from a stage by number",
    text: "FROM busybox\nRUN echo s > /s\nFROM busybox\nCOPY --from=0 /s /t",
  },
  { name: "from an image", text: "COPY --from=busybox:latest /etc/passwd /p" },
  {
    name: "owners stay as they were in a stage",
    text: "FROM busybox AS s\nCOPY --chown=5:6 dir /s\nFROM busybox\nCOPY --from=s /s /t",
  },
  {
    name: "without some files",
    text: "COPY --exclude=*.txt --exclude=deep dir /x",
  },
  {
    name: "parents",
    text: "COPY --parents dir/deep/three.txt /x/",
  },
  { name: "a layer of its own", text: "COPY --link dir /x" },
  { name: "a variable", text: "ENV D=dir\nARG T=/x\nCOPY $D/two $T" },
  {
    name: "an ignore file",
    text: "COPY . /x",
    files: { ".dockerignore": "# none\n*.txt\n!b.txt\ndir/deep\n**/two\n.dockerignore\n" },
  },
  {
    name: "an ignore file as Windows saves it",
    text: "COPY . /x",
    files: { ".dockerignore": "*.txt\r\ndir\r\n.dockerignore\r\n" },
  },
  { name: "ADD of a file", text: "ADD a.txt /x" },
  {
    name: "ADD unpacks an archive",
    text: "ADD packed.tar /x",
    files: { "packed.tar": "@packed.tar" },
  },
  {
    name: "ADD unpacks gzip",
    text: "ADD packed.tar.gz /x/y",
    files: { "packed.tar.gz": "@packed.tar.gz" },
  },
  {
    name: "ADD unpacks xz",
    text: "ADD packed.tar.xz /x",
    files: { "packed.tar.xz": "@packed.tar.xz" },
  },
  {
    name: "ADD unpacks bzip2 with owners",
    text: "ADD --chown=9:9 packed.tar.bz2 /x",
    files: { "packed.tar.bz2": "@packed.tar.bz2" },
  },
  {
    name: "COPY does not unpack",
    text: "COPY packed.tar.gz /x/",
    files: { "packed.tar.gz": "@packed.tar.gz" },
  },
];

const runs: readonly DockerfileCase[] = [
  { name: "a command", text: "RUN echo a > /a && mkdir -p /b/c && ln -s ../a /b/l" },
  { name: "words", text: 'RUN ["touch", "/a b", "$HOME"]' },
  { name: "a continued line", text: "RUN echo a \\\n  # a comment\n\n  b > /a" },
  { name: "another escape letter", text: "# escape=`\nFROM busybox\nRUN echo a `\n  b > /a" },
  {
    name: "removed files",
    text: "RUN mkdir /d && touch /d/a /d/b\nRUN rm /d/a\nRUN rm -r /d && mkdir /d && touch /d/c",
  },
  {
    name: "a changed mode and owner",
    text: "COPY dir /x\nRUN chmod -R o-r /x && chown 3:4 /x/two",
  },
  { name: "special files", text: "RUN mkfifo /p && mkdir -m 1777 /s && touch /u && chmod 4755 /u" },
  { name: "hard links", text: "RUN echo a > /a && ln /a /b" },
  {
    name: "a file over a directory",
    text: "RUN mkdir /d && touch /d/a\nRUN rm -r /d && echo f > /d",
  },
  { name: "a directory over a file", text: "RUN echo f > /d\nRUN rm /d && mkdir -p /d/e" },
  { name: "nothing is changed", text: "RUN true" },
  {
    name: "a mounted context",
    text: "RUN --mount=target=/c cp /c/a.txt /x",
  },
  {
    name: "a mounted stage",
    text: "FROM busybox AS s\nRUN echo s > /s\nFROM busybox\nRUN --mount=from=s,target=/m cp /m/s /x",
  },
  {
    name: "a cache is not in the image",
    text: "RUN --mount=type=cache,target=/c touch /c/a && ls /c > /x",
  },
  {
    name: "a tmpfs is not in the image",
    text: "RUN --mount=type=tmpfs,target=/t touch /t/a && echo x > /x",
  },
  {
    name: "a secret is not in the image",
    text: "RUN --mount=type=secret,id=s wc -c < /run/secrets/s > /x",
    flags: ["--secret", "id=s,src=CONTEXT/a.txt"],
  },
  {
    name: "no network",
    text: "RUN --network=none ls /sys/class/net > /x",
  },
  {
    name: "a shell",
    text: 'SHELL ["/bin/sh", "-e", "-c"]\nRUN true; echo yes > /x\nCMD ls',
  },
  { name: "environment and arguments", text: "ARG A=1\nENV B=2\nRUN echo $A $B $HOME $PATH > /x" },
  {
    name: "the user",
    text: "USER nobody\nRUN id > /tmp/x || true\nUSER 5:6\nRUN id -u > /dev/null",
  },
  {
    name: "a volume keeps what is written",
    text: "VOLUME /v\nRUN echo kept > /v/f",
  },
];

const settings: readonly DockerfileCase[] = [
  { name: "CMD as words", text: 'CMD ["a", "b c"]' },
  { name: "CMD as text", text: "CMD a  b" },
  { name: "CMD that is nearly words", text: "CMD ['a', 'b']" },
  { name: "an empty CMD", text: "CMD []" },
  { name: "ENTRYPOINT as words", text: 'CMD old\nENTRYPOINT ["a"]' },
  {
    name: "ENTRYPOINT empties what the base has",
    text: 'FROM busybox AS b\nCMD old\nFROM b\nENTRYPOINT ["a"]',
  },
  { name: "ENTRYPOINT and CMD after it", text: 'ENTRYPOINT run\nCMD ["x"]' },
  { name: "ENV in both forms", text: 'ENV A=1 B="2 3" C=4\\ 5\nENV D 6 7' },
  { name: "ENV sees the values before its line", text: "ENV A=1\nENV A=2 B=$A" },
  { name: "ENV again", text: "ENV A=1 B=2\nENV A=3" },
  {
    name: "expansions",
    text: `ENV A=1\nENV B=\${A:-x} C=\${N:-x} D=\${A:+y} E=\${N:+y} F=\\$A G='$A'`,
  },
  { name: "PATH", text: "ENV PATH=/x:$PATH" },
  { name: "LABEL", text: "LABEL a=1 b=\"two words\" 'c d'=3\nLABEL a=4" },
  {
    name: "a label of the command",
    text: "LABEL a=1",
    flags: ["--label", "a=2", "--label", "z=ü"],
  },
  { name: "EXPOSE", text: "ENV P=90\nEXPOSE 80 53/udp $P\nEXPOSE 8000-8002" },
  {
    name: "VOLUME",
    text: 'VOLUME /a /b\nVOLUME ["/c d"]',
  },
  { name: "WORKDIR adds up", text: "WORKDIR /a\nWORKDIR b\nWORKDIR ../c" },
  { name: "WORKDIR with a variable", text: "ENV D=/e\nWORKDIR $D/f" },
  { name: "WORKDIR of a user", text: "USER nobody\nWORKDIR /home/n" },
  { name: "USER", text: "ARG U=7\nUSER $U:8" },
  { name: "STOPSIGNAL", text: "STOPSIGNAL SIGQUIT" },
  { name: "MAINTAINER", text: "MAINTAINER A. Person <a@example.org>" },
  {
    name: "HEALTHCHECK",
    text: "HEALTHCHECK --interval=5s --timeout=1m --retries=2 --start-period=3s CMD wget -q x",
  },
  { name: "HEALTHCHECK as words", text: 'HEALTHCHECK CMD ["true"]' },
  {
    name: "no HEALTHCHECK",
    text: "FROM busybox AS b\nHEALTHCHECK CMD true\nFROM b\nHEALTHCHECK NONE",
  },
  { name: "SHELL", text: 'SHELL ["/bin/ash", "-c"]\nCMD x y' },
  { name: "ONBUILD", text: "ONBUILD COPY a.txt /o\nONBUILD ENV A=1" },
  { name: "instructions in small letters", text: "from busybox\nenv A=1\ncopy a.txt /x" },
  {
    name: "lines as Windows saves them",
    text: "FROM busybox\r\nENV A=1\r\nRUN echo a \\\r\n b > /x\r\n",
  },
  { name: "a byte order mark", text: "\uFEFFFROM busybox\nENV A=1" },
];

const stages: readonly DockerfileCase[] = [
  { name: "nothing but an image", text: "FROM busybox" },
  { name: "scratch", text: "FROM scratch\nCOPY a.txt /x\nENV A=1" },
  { name: "an argument before FROM", text: "ARG I=busybox\nFROM $I\nARG I\nENV J=$I" },
  { name: "an argument that a stage does not see", text: "ARG I=busybox\nFROM $I\nENV J=[$I]" },
  {
    name: "an argument of the command",
    text: "ARG A=1\nENV B=$A",
    flags: ["--build-arg", "A=two words"],
  },
  {
    name: "ENV wins over ARG",
    text: "ARG A=1\nENV A=2\nRUN echo $A > /x",
    flags: ["--build-arg", "A=3"],
  },
  {
    name: "a target",
    text: "FROM busybox AS one\nENV A=1\nFROM busybox AS two\nENV A=2",
    flags: ["--target", "one"],
  },
  {
    name: "a stage on a stage",
    text: "FROM busybox AS one\nENV A=1\nRUN echo 1 > /x\nFROM one\nENV B=$A\nRUN cat /x > /y",
  },
  {
    name: "a stage that nobody needs fails",
    text: "FROM busybox AS bad\nRUN false\nFROM busybox\nENV A=1",
  },
  { name: "platform arguments", text: "ARG TARGETARCH\nARG TARGETOS\nENV A=$TARGETOS/$TARGETARCH" },
  {
    name: "another file",
    text: "RUN false",
    files: { "other/Dockerfile.x": "FROM busybox\nCOPY a.txt /x\n" },
    flags: ["-f", "CONTEXT/other/Dockerfile.x"],
  },
];

export const cases: readonly DockerfileCase[] = [
  ...copies,
  ...runs,
  ...heredocs,
  ...settings,
  ...stages,
  ...ruleCases,
];
