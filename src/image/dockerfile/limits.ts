/** The limits of Dockerfiles and ignore files, each with its unit. */

/** Most lines of a Dockerfile, including comments and heredocs. */
export const linesMax = 200_000;
/** Longest line, in characters. */
export const lineCharactersMax = 65_535;
/** Most instructions of a Dockerfile, and most ONBUILD triggers of a base image. */
export const instructionsMax = 5_000;
/** Most characters of all instructions together, without comments and heredocs. */
export const instructionCharactersMax = 1_000_000;
/** Most stages of a Dockerfile. */
export const stagesMax = 1_000;
/** Longest text that one word may become. Variables that refer to each other can double with each line. */
export const wordCharactersMax = 1_000_000;
/** Longest pattern in `${name#pattern}`, in characters. */
export const patternCharactersMax = 256;
/** Deepest nesting of `${name:-${other:-…}}`. */
export const expansionDepthMax = 100;
/** Most steps for the variables of one instruction. Copying a character is one step, and matching it takes more. */
export const expansionStepsMax = 16_000_000;
/** Most names that one ENV, LABEL or ARG sets. */
export const namesMax = 20_000;
/** Most ports that one EXPOSE names: every port with TCP and UDP. */
export const exposedPortsMax: number = 2 * 65_535;
/** Most characters of all patterns in an ignore file, or in the `--exclude` flags of one instruction. */
export const ignoreCharactersMax = 250_000;
/** Most steps for matching one path against all patterns. */
export const pathStepsMax = 4_000_000;
