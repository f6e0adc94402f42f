/** The releases with their instances, the migrations with their failed rows, and the reasons why a rollout waits. */

import type { ComponentChild } from "preact";
import type { Migration, Release } from "../api.ts";
import { settings } from "./connection.tsx";
import { count } from "./format.ts";
import { brief, linkTo, Problem, useAnswer, visible } from "./parts.tsx";

const BADGES = { ready: "", starting: "running", held: "bad", unreachable: "warning" };

export function Releases() {
  const { answer, problem } = useAnswer("releases", {});
  const { releases = [], migrations = [], remarks = [] } = answer ?? {};
  return (
    <>
      <div class="bar title">
        <h2>
          Releases <small>The active release runs the commands of all instances.</small>
        </h2>
      </div>
      <Problem text={problem} />
      {answer?.releases.length === 0 && <p class="nothing">No instance has modules.</p>}
      <Table head={["Release", "Modules", "Instances"]} rows={releases.map(cellsOfRelease)} />
      <Table
        head={["Migration", "Table", "Migrated rows", "Failed rows"]}
        rows={migrations.map(cellsOfMigration)}
      />
      <div role="status">
        {remarks.map((text) => (
          <p class="notice">{visible(text)}</p>
        ))}
      </div>
    </>
  );
}

function Table({ head, rows }: { head: string[]; rows: ComponentChild[][] }) {
  return (
    <section class="flush" hidden={rows.length === 0}>
      <table class="cards releases">
        <thead>
          <tr>
            {head.map((name) => (
              <th>{name}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([first, ...cells]) => (
            <tr>
              <td class="first">{first}</td>
              {cells.map((cell, at) => (
                <td data-label={head[at + 1]}>{cell}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

function cellsOfRelease({ id, isActive, modules, instances }: Release): ComponentChild[] {
  return [
    [id, isActive && badge("done", "active")],
    modules.map(({ name, version }) => brief(`${name} ${version}`.trim())).join(", "),
    instances.map((each) => (
      <div>
        {brief(each.id)}
        {badge(BADGES[each.state], each.state)}
      </div>
    )),
  ];
}

function cellsOfMigration(migration: Migration): ComponentChild[] {
  const { name, state, rows, failedRows, failures } = migration;
  const table = `${migration.module}/${migration.table}/`;
  const links = failures.map(({ key }) => (
    <a href={linkTo("tables", { table, key: table + key })}>Open {brief(key, 24)}</a>
  ));
  return [
    [brief(name), badge(failedRows > 0 ? "bad" : state, state)],
    `${migration.module}.${migration.table}`,
    count(rows),
    [count(failedRows), settings.views.includes("tables") && links],
  ];
}

const badge = (type: string, text: string) => [" ", <span class={`badge ${type}`}>{text}</span>];
