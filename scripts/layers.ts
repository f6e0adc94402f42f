/**
 * Says what each folder of `src` and `sim` may import, and makes overrides for the linter from that. An entry with `type:` allows only
 * imports of types. A folder may always import itself. A file belongs to the longest name that its path begins with.
 */

import { globSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import type { OxlintOverride } from "oxlint";

const ROOT = join(import.meta.dirname, "..");

const BASE = "raft/codec/ raft/util/ raft/interfaces/ type:core/";
const LIBRARY = "raft/ replicate/ tables/ migrations/ core/";
/** The sources of the `exports` in `package.json`. */
const ENTRY_POINTS = readFileSync(join(ROOT, "package.json"), "utf8")
  .match(/(?<="default": "\.\/dist\/bundles\/src\/).*\.(?=js")/g)
  ?.map((path) => `${path}ts`)
  .join(" ");

/** From the lowest layer up. All but the core may also import `raft/errors.ts`. */
const SRC: Readonly<Record<string, string>> = {
  "core/": "",
  "raft/errors.ts": "",
  "raft/interfaces/": "type:core/",
  "raft/util/": "type:raft/interfaces/ type:core/",
  "raft/codec/": "raft/util/ type:raft/interfaces/ type:core/",
  "migrations/": BASE,
  "raft/storage/": `core/ migrations/ ${BASE}`,
  "raft/transport/": BASE,
  "tables/": `raft/storage/ migrations/ ${BASE}`,
  "raft/cluster/": `core/ migrations/ ${BASE}`,
  "raft/node/": `raft/cluster/ core/ ${BASE}`,
  "raft/protocol/": BASE,
  "raft/server/": `raft/protocol/ tables/ ${BASE}`,
  "replicate/draft/": `core/ ${BASE}`,
  "replicate/definition/": `replicate/draft/ core/ ${BASE}`,
  "migrations/replicate/": `replicate/definition/ replicate/draft/ core/ ${BASE}`,
  "replicate/definition/json-state.ts": `migrations/replicate/ replicate/definition/ ${BASE}`,
  "raft/client/": `raft/protocol/ raft/transport/ replicate/definition/ ${BASE}`,
  "raft/client/index.ts": `raft/client/ replicate/definition/ raft/server/ raft/protocol/ raft/transport/ ${BASE}`,
  "raft/conformance/": `raft/server/ raft/protocol/ core/ ${BASE}`,
  "replicate/member/": `replicate/definition/ replicate/draft/ raft/client/ raft/server/ raft/protocol/ raft/node/ raft/cluster/ raft/transport/ raft/storage/ core/ migrations/ ${BASE}`,
  "raft/extensions.ts":
    "replicate/member/ raft/client/ raft/server/ raft/protocol/ tables/ raft/transport/ migrations/ raft/interfaces/ core/",
  "raft/index.ts":
    "replicate/ raft/node/ raft/cluster/ tables/ raft/transport/ raft/storage/ raft/util/ raft/codec/ raft/interfaces/ core/ type:raft/client/",
  "store/util/": LIBRARY,
  "store/protocol/": LIBRARY,
  "store/state/": `store/protocol/ store/util/ ${LIBRARY}`,
  "store/member/": `store/state/ store/protocol/ store/util/ ${LIBRARY}`,
  "store/client/": `store/protocol/ store/util/ ${LIBRARY}`,
  "integrations/adapters/": `store/client/ store/protocol/ ${LIBRARY}`,
  "integrations/two-phase/": `store/client/ store/protocol/ ${LIBRARY}`,
  "integrations/traces/": `store/client/ store/protocol/ ${LIBRARY}`,
  "store/metrics/": `integrations/two-phase/ store/client/ store/protocol/ store/util/ ${LIBRARY}`,
  "store/embed/": `store/metrics/ store/member/ store/client/ store/protocol/ store/util/ ${LIBRARY}`,
  "integrations/http/": `store/member/ store/client/ store/protocol/ store/util/ ${LIBRARY}`,
  "store/testing/": `store/member/ store/state/ store/client/ store/protocol/ ${LIBRARY}`,
  "integrations/index.ts":
    "integrations/http/ store/metrics/ integrations/two-phase/ integrations/adapters/",
  "index.ts": `store/embed/ store/client/ store/protocol/ ${LIBRARY}`,
  "tools/dashboard/": `store/client/ store/protocol/ store/util/ replicate/member/ raft/util/ ${ENTRY_POINTS}`,
  "tools/admin/": `tools/dashboard/ store/member/ store/client/ store/state/ store/protocol/ ${LIBRARY}`,
  "tools/cli/": `tools/dashboard/ store/embed/ store/util/ replicate/member/ raft/util/ ${ENTRY_POINTS}`,
};

/** From the lowest layer up. All may also import `src`. */
const SIM: Readonly<Record<string, string>> = {
  "simulator/util/": "",
  "simulator/history/": "",
  "simulator/schedule/": "simulator/util/",
  "simulator/engine/": "simulator/schedule/ simulator/util/",
  "simulator/network/": "simulator/engine/ simulator/schedule/ simulator/util/",
  "simulator/disk/": "simulator/engine/ simulator/schedule/ simulator/util/",
  "simulator/safety/": "simulator/disk/ simulator/engine/ simulator/schedule/ simulator/util/",
  "simulator/cluster/":
    "simulator/safety/ simulator/disk/ simulator/network/ simulator/engine/ simulator/schedule/ simulator/util/",
  "simulator/store/":
    "simulator/cluster/ simulator/safety/ simulator/network/ simulator/engine/ simulator/schedule/ simulator/history/ simulator/util/",
  "simulator/raft/":
    "simulator/cluster/ simulator/safety/ simulator/network/ simulator/engine/ simulator/schedule/ simulator/util/",
  "simulator/profiles/":
    "simulator/store/ simulator/raft/ simulator/cluster/ simulator/schedule/ simulator/util/",
  "simulator/report/":
    "simulator/profiles/ simulator/store/ simulator/cluster/ simulator/engine/ simulator/schedule/ simulator/history/ simulator/util/",
  "simulator/batch/":
    "simulator/report/ simulator/profiles/ simulator/store/ simulator/engine/ simulator/schedule/ simulator/util/",
  "tools/mutants/": "simulator/",
  "tools/model-checker/": "simulator/",
  "tools/differential/": "simulator/",
  "tools/coverage/": "simulator/",
  "playground/": "tools/mutants/ simulator/",
  "user-code/": "simulator/",
  "worker.ts": "playground/ simulator/",
  "main.ts": "worker.ts playground/ simulator/",
};

/** A feature of the store has a file or a folder for each of its layers, such as `store/locks/state/` for `store/state/`. */
const FEATURE = /^src\/store\/(?:keys|leases|locks|watch|modules|releases|jobs)\/(\w+)(?:\/|\.ts$)/;

const isIn = (path: string, name: string): boolean =>
  path.replace(FEATURE, "src/store/$1/").startsWith(name);

const specifierOf = (folder: string, path: string): string =>
  posix.relative(folder, path).replace(/^(?!\.\.\/)/, "./");

interface Layer {
  readonly name: string;
  readonly values: readonly string[];
  readonly types: readonly string[];
}

function layersOf(root: string, table: Readonly<Record<string, string>>, common: string): Layer[] {
  const names = Object.keys(table);
  return Object.entries(table).map(([name, text], at) => {
    const entries = text.split(" ").filter((entry) => entry !== "");
    const upward = entries.find((entry) => names.indexOf(entry.replace("type:", "")) > at);
    if (upward !== undefined) throw new Error(`${name} must not import the higher layer ${upward}`);
    const paths = [name, ...entries].map((entry) => entry.replace(/^(type:)?/, `$1${root}/`));
    return {
      name: `${root}/${name}`,
      values: paths
        .filter((path) => !path.startsWith("type:"))
        .concat(name === "core/" ? [] : common),
      types: paths.filter((path) => path.startsWith("type:")).map((path) => path.slice(5)),
    };
  });
}

/** Returns an override for the files of each layer in each folder, because the rule compares the text of a relative import. */
export function layerOverrides(): OxlintOverride[] {
  const layers = [...layersOf("src", SRC, "src/raft/errors.ts"), ...layersOf("sim", SIM, "src/")];
  layers.sort((a, b) => b.name.length - a.name.length);
  const files = globSync("{src,sim}/**/*.{ts,tsx}", { cwd: ROOT }).map((path) =>
    path.replaceAll("\\", "/"),
  );
  const folders = Map.groupBy(files, (path) => posix.dirname(path));

  const filesIn = (names: readonly string[]): Set<string> =>
    new Set(files.filter((path) => names.some((name) => isIn(path, name))));

  return [...folders].flatMap(([folder, all]) =>
    Array.from(
      Map.groupBy(all, (path) => layers.find(({ name }) => isIn(path, name))),
      ([layer, own]) => {
        if (layer === undefined)
          throw new Error(`scripts/layers.ts has no layer for ${own.join(", ")}`);
        const [values, types] = [filesIn(layer.values), filesIn(layer.types)];
        const allowed = [...folders].flatMap(([other, paths]) => {
          const some = paths.filter((path) => values.has(path) || types.has(path));
          return some.length === paths.length ? `${other}/*` : some;
        });
        const message = `See scripts/layers.ts for what ${layer.name} may import.`;
        const group = ["./**", "../**", ...allowed.map((path) => `!${specifierOf(folder, path)}`)];
        // A second pattern would not work, because in oxlint 1.101 an exception in one pattern holds for all.
        const paths = [...types.difference(values)].map((path) => ({
          name: specifierOf(folder, path),
          allowTypeImports: true,
          message,
        }));
        return {
          files: own,
          rules: {
            "eslint/no-restricted-imports": ["error", { paths, patterns: [{ group, message }] }],
          },
        };
      },
    ),
  );
}
