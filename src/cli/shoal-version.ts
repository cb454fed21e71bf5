/** The Shoal version. A test checks that it matches package.json. */
export const shoalVersion = "0.1.0";
