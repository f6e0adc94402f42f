/** `quorate secret` and `quorate token`: create credentials. Neither needs a running cluster. */

import { Option, type Command } from "commander";
import { createSecret, createToken } from "../../../raft/index.ts";
import { withEnvironment } from "../../../raft/util/environment.ts";
import { contentOf, secretFileOption } from "../arguments.ts";
import { UsageError } from "../failures.ts";
import { print } from "../terminal.ts";

export function secret(command: Command): void {
  command
    .description(
      `Prints a new secret. Give the same one to all members, in QUORATE_SECRET or with --secret-file. Their connections are then
encrypted, and only accept callers with the secret or with a token from "quorate token".`,
    )
    .action(() => print(createSecret()));
}

export function token(command: Command): void {
  command
    .description(
      `Prints the token of a client, which uses it in place of the secret. A token proves only its name and its role, and the
secret cannot be derived from it. It works until the members drop its secret, or revoke its name. Of two secrets, the first is used.`,
    )
    .argument("<NAME>", "name of the client in the log: 1 to 64 letters, digits and _.@-")
    .addOption(
      new Option(
        "--role <ROLE>",
        "an application uses the store; an operator also changes the members and takes backups",
      )
        .choices(["application", "operator"] as const)
        .default("application" as const),
    )
    .addOption(secretFileOption("the secret of the cluster"))
    .action((name, { role, secretFile }) => {
      const { secret: given } = withEnvironment({ secret: contentOf("secret-file", secretFile) });
      if (given === undefined)
        throw new UsageError("the secret is missing: set QUORATE_SECRET or --secret-file");
      print(createToken(given, name, role));
    });
}
