/** A build that is compared with Docker 29, and the files and images that all builds can use. */

export interface DockerfileCase {
  readonly name: string;
  /** The Dockerfile. If it has no FROM instruction, it is based on busybox. */
  readonly text: string;
  /** More flags for `docker build`. `CONTEXT` stands for the path of the context. */
  readonly flags?: readonly string[];
  /** Files that are added to the common ones. Null removes one. */
  readonly files?: Readonly<Record<string, string | null>>;
  /** The modes of the files that do not have 644, and of the directories that do not have 755. */
  readonly modes?: Readonly<Record<string, number>>;
  /** True if the classic builder builds it. */
  readonly isClassic?: true;
}

/**
 * The files of every context. A name with a trailing slash is an empty directory. Content that
 * starts with `->` is a symbolic link, with `=>` a hard link, and with `@` one of the `archives`.
 */
export const commonFiles: Readonly<Record<string, string>> = {
  "a.txt": "a\n",
  "b.txt": "b\n",
  "dir/one.txt": "one\n",
  "dir/two": "two\n",
  "dir/deep/three.txt": "three\n",
  "empty/": "",
  "empty.py": "",
  "run.sh": "#!/bin/sh\necho ran > /ran\n",
  ".hidden": "hidden\n",
  "with space.txt": "space\n",
  "odd[1].txt": "odd\n",
  "grüße.txt": "grüße\n",
  link: "->a.txt",
  dirlink: "->dir",
};

export const commonModes: Readonly<Record<string, number>> = { "run.sh": 0o755 };

/** The arguments of tar(1) for each archive. They are packed from `archivedFiles`. */
export const archives: Readonly<Record<string, readonly string[]>> = {
  "packed.tar": ["."],
  "packed.tar.gz": ["."],
  "packed.tar.xz": ["."],
  "packed.tar.bz2": ["."],
  // These have no entries for their directories.
  "files.tgz": ["tmp/note", "lib/x.so"],
  "v7.tar": ["--format=v7", "one.txt"],
};

export const archivedFiles: Readonly<Record<string, string>> = {
  "one.txt": "packed\n",
  "again.txt": "=>one.txt",
  "tmp/note": "note\n",
  "lib/x.so": "library\n",
  "tmp/up": "->../one.txt",
};

/** The server that each engine has on its loopback interface. It serves the archives and these files. */
export const server = "http://127.0.0.1:8080";
export const servedFiles: Readonly<Record<string, string>> = {
  "index.html": "index\n",
  "file.txt": "served\n",
  "a b.txt": "served with a space\n",
  "sub/index.html": "index of sub\n",
};

/** A repository with `a.txt`, `sub/b.txt` and the tag `v1`. */
export const repository = "git://127.0.0.1/project.git";

/** What is added to the root of busybox. */
export const baseScript = `
chmod 1777 tmp
mkdir -m 1777 out
mkdir -p usr/lib home/app srv/shared
ln -s usr/lib lib
ln -s /not/there dangling
chown 1000:1001 home/app
chown 0:50 srv/shared
chmod 2775 srv/shared
echo app:x:1000:1001::/home/app:/bin/sh >> etc/passwd
printf 'app:x:1001:\\nstaff:x:50:app\\n' >> etc/group`;

/** The images that each engine builds before the cases. */
export const baseImages: Readonly<Record<string, string>> = {
  configured: `FROM busybox
ENV A=from-image D=dir
LABEL a=image
WORKDIR /home/app
USER app
EXPOSE 81
STOPSIGNAL SIGINT
HEALTHCHECK --retries=2 CMD true
ENTRYPOINT ["entry"]
CMD ["command"]`,
  triggers: `FROM busybox
ONBUILD ARG B=from-trigger
ONBUILD COPY dir/two /triggered/
ONBUILD RUN echo "$B" > /triggered/b`,
};

export function getDockerfile({ text }: DockerfileCase): string {
  return /^\uFEFF?\s*FROM\s/im.test(text) ? text : `FROM busybox\n${text}\n`;
}
