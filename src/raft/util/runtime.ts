/** Names the runtime. Clients need this, and must not import `platform.ts`, because a bundler would then try to include its native code. */

/** False in Bun and Deno, which lack some parts of Node. */
export const IS_NODE: boolean = !("bun" in process.versions || "deno" in process.versions);
