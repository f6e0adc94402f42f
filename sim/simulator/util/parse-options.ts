/** Parses the options of the simulator, its tools and the benchmark. */

import type { Command, OptionValues } from "commander";

/** Returns the values of the options that `command` declares. Throws for an invalid argument. Each program prints its own help. */
export function parseOptions<Values extends OptionValues>(
  command: Command<[], Values>,
  args: readonly string[],
): Values {
  // Commander would take the next option as the missing value.
  const takesValue = new Set(
    command.options.filter(({ required }) => required).map(({ long }) => long),
  );
  const empty = args.find((arg, at) => takesValue.has(arg) && args[at + 1]?.startsWith("--"));
  if (empty !== undefined) throw new RangeError(`option '${empty}' needs a value`);

  return command
    .helpOption(false)
    .configureOutput({ outputError: () => undefined })
    .exitOverride(({ message }) => {
      // The value of an unknown option such as --secret=... must not appear in a log.
      throw new RangeError(
        message.replace(/^error: /, "").replace(/^(unknown option '[^=']*)=.*'/, "$1'"),
      );
    })
    .parse(args, { from: "user" })
    .opts();
}
