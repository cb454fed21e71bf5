/**
 * The codes by which a program recognizes the cause of a failure or a warning. A released code keeps
 * its meaning. `npm run reference` lists them in the manual.
 */

export const causeCodes = {
  "missing-grants": "The user lacks rights that an admin can grant.",
} as const;

export type CauseCode = keyof typeof causeCodes;
