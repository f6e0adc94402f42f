/** The commands that start the simulator and the benchmark. They differ between the package and a checkout. */

/** The package ships the bundles. The scripts of a checkout run the single modules. */
export const IS_PACKAGED: boolean = import.meta.url.includes("/dist/bundles/");

/** Returns the command line that runs a program with these options, which must be quoted already. */
export function invocation(program: "sim" | "bench", options: string): string {
  if (IS_PACKAGED) return `npx quorate ${program} ${options}`.trimEnd();
  return options === "" ? `npm run ${program}` : `npm run ${program} -- ${options}`;
}
