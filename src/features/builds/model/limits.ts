/** The limits of the sources that a client uploads. */

/** @limit Builds: Source of one image that `shoal stack deploy` uploads, in bytes. */
export const sourceBytesMax: number = 2 * 1024 * 1024 * 1024;
/** @limit Builds: Files, links and directories in the source of one image. */
export const sourceFilesMax = 100_000;
/** @limit Builds: Uploaded files that a node keeps for one stack's later builds, in bytes. */
export const storedBytesMax: number = 2 * 1024 * 1024 * 1024;
export const storedFilesMax = 200_000;
/** @limit Builds: Images of one project. */
export const sourcesMax = 500;
/** @limit Builds: Dockerfile, arguments and secrets of one image together, in bytes. */
export const messageBytesMax: number = 8 * 1024 * 1024;
/** The number of list entries or digests in one message. */
export const batchLengthMax = 500;
/** The length of a path or a link's target, in characters. */
export const pathLengthMax = 4_096;
/** The length of all paths and targets of one source, in characters. */
export const listLengthMax: number = 32 * 1024 * 1024;
/** The files with secrets that a build looks for in its image. */
export const privatePathsMax = 100;
