// Settings of `npm run tool -- reference`. TypeDoc takes the entry points from the `exports` of `package.json`. It needs the JavaScript API of
// TypeScript 6, which the compiler of this project lacks, so the script runs it with `npx`, and `npm ci` installs neither.

import { posix } from "node:path";

const NOT_EXPORTED = "not exported";

/** Names each entry point as programs import it. Otherwise TypeDoc 0.28.20 gives the main one an empty name, and no page. */
function nameLikeImports({ converter }) {
  converter.on("createDeclaration", (_, reflection) => {
    if (reflection.parent.isProject()) reflection.name = posix.join("quorate", reflection.name);
  });
}

/** Removes the added types that only private or hidden members use. */
function removeUnused({ converter, serializer }) {
  const remove = ({ project }) => {
    const all = project.children.flatMap(({ children }) => children);
    const modules = all.filter(({ name }) => name === NOT_EXPORTED);
    const used = new Set(all.filter((each) => !modules.includes(each)));
    // The loop also visits the types that it adds.
    for (const each of used)
      for (const [, id] of JSON.stringify(serializer.toObject(each)).matchAll(/"target":(\d+)/g))
        used.add(project.getReflectionById(Number(id)));
    for (const module of modules) {
      const { children = [] } = module;
      const unused = children.filter((each) => !used.has(each));
      for (const each of unused.length < children.length ? unused : [module])
        project.removeReflection(each);
    }
  };
  // The negative priority lets TypeDoc remove the hidden members first.
  converter.on("resolveBegin", remove, -1);
}

export default {
  out: "../dist/reference",
  readme: "none",
  includeVersion: true,
  // The second plugin adds the types that exports use, but that have no export of their own.
  plugin: [nameLikeImports, "typedoc-plugin-missing-exports", removeUnused],
  internalModule: NOT_EXPORTED,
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
  // Links to this page would name anchors that it lacks.
  includeHierarchySummary: false,
  // `npm run check:types` does this with the compiler of the project.
  skipErrorChecking: true,
  treatWarningsAsErrors: true,
};
