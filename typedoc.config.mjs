// Settings of `npm run reference`. TypeDoc takes the entry points from the `exports` of `package.json`. It needs the JavaScript API of
// TypeScript 6, which the compiler of this project lacks, so the script runs it with `npx`, and `npm ci` installs neither.

import { posix } from "node:path";

/** Names each entry point as programs import it. Otherwise the main one has an empty name, and gets no page. */
function nameLikeImports({ converter }) {
  converter.on("createDeclaration", (_, reflection) => {
    if (reflection.parent.isProject()) reflection.name = posix.join("quorate", reflection.name);
  });
}

export default {
  out: "dist/reference",
  readme: "none",
  includeVersion: true,
  // The second plugin adds the types that exports use, but that have no export of their own.
  plugin: [nameLikeImports, "typedoc-plugin-missing-exports"],
  internalModule: "not exported",
  excludeExternals: true,
  excludeInternal: true,
  disableSources: true,
  useFirstParagraphOfCommentAsSummary: true,
  groupOrder: [
    "Functions",
    "Classes",
    "Constructors",
    "Properties",
    "Accessors",
    "Methods",
    "Interfaces",
    "Type Aliases",
    "*",
    "Modules",
  ],
  navigation: { includeFolders: false },
  // `npm run check:types` does this with the compiler of the project.
  skipErrorChecking: true,
  treatWarningsAsErrors: true,
};
