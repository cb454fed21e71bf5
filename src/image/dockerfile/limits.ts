/** Limits on Dockerfiles and ignore files. */

/** Maximum number of lines in a Dockerfile, including comments and heredocs. */
export const linesMax = 200_000;
/** Maximum length of a line, in characters. */
export const lineCharactersMax = 65_535;
/** Maximum number of instructions in a Dockerfile, and of ONBUILD triggers in a base image. */
export const instructionsMax = 5_000;
/** Maximum total length of all instructions in characters, excluding comments and heredocs. */
export const instructionCharactersMax = 1_000_000;
/** Maximum number of stages in a Dockerfile. */
export const stagesMax = 1_000;
/**
 * Maximum length of a word after expansion. Variables that refer to each other can double in size
 * with each line.
 */
export const wordCharactersMax = 1_000_000;
/** Maximum length of the pattern in `${name#pattern}`, in characters. */
export const patternCharactersMax = 256;
/** Maximum nesting depth of `${name:-${other:-…}}`. */
export const expansionDepthMax = 100;
/**
 * Maximum work to expand the variables of one instruction, in steps. Copying a character costs one
 * step, and matching it costs more.
 */
export const expansionStepsMax = 16_000_000;
/** Maximum number of names that one ENV, LABEL or ARG can set. */
export const namesMax = 20_000;
/** Maximum number of ports in one EXPOSE, enough for every TCP and UDP port. */
export const exposedPortsMax: number = 2 * 65_535;
/**
 * Maximum total length in characters of the patterns in an ignore file, or in the `--exclude` flags
 * of one instruction.
 */
export const ignoreCharactersMax = 250_000;
/** Maximum work to match one path against all patterns, in steps. */
export const pathStepsMax = 4_000_000;
