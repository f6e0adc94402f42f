/** The styles of the page. Each state also has a shape or a word of its own, so that the page can be read without colours. */

export const STYLE: string = `
:root {
  color-scheme: light dark;
  --paper: #f5f6f8; --surface: #fff; --ink: #1a2230; --dim: #5a6575; --line: #dde1e8; --edge: #b9c1cd; --hover: #eceff4;
  --leader: #2463c9; --on-leader: #fff; --follower: #a9b9d3; --candidate: #b56a00;
  --good: #1a7a41; --warning: #955300; --bad: #c2262f;
  font: 14px/1.45 system-ui, sans-serif; font-variant-numeric: tabular-nums; background: var(--paper); color: var(--ink);
}
@media (prefers-color-scheme: dark) { :root {
  --paper: #101419; --surface: #171c23; --ink: #e3e8ef; --dim: #9aa6b6; --line: #29313c; --edge: #4a5565; --hover: #222a34;
  --leader: #6aa5ff; --on-leader: #0b1524; --follower: #4e6284; --candidate: #e3a044;
  --good: #56c27f; --warning: #e3a044; --bad: #ff7b80;
} }
* { box-sizing: border-box; }
[hidden] { display: none !important; }
body { max-width: 1360px; margin: 0 auto; padding: 12px 24px 40px; overflow-wrap: anywhere; }
h1, h2, p, ul, ol { margin: 0; padding: 0; }
ul, ol { list-style: none; }
h1 { font-size: 14px; font-weight: 600; }
h2 { font-size: 13px; font-weight: 600; color: var(--dim); }
small { font-size: 12px; color: var(--dim); }
strong { font-weight: 600; }
header { display: flex; justify-content: space-between; gap: 16px; }
section { margin-top: 12px; padding: 12px 16px; background: var(--surface); border: 1px solid var(--line); border-radius: 8px; min-width: 0; }
button, input, select, textarea { font: inherit; color: inherit; background: var(--surface); border: 1px solid var(--edge); border-radius: 6px; }
button { min-height: 28px; padding: 2px 10px; cursor: pointer; }
button:hover { background: var(--hover); }
button.main { background: var(--leader); border-color: var(--leader); color: var(--on-leader); }
input, select { min-height: 28px; padding: 2px 8px; }
:focus-visible { outline: 2px solid var(--leader); outline-offset: 2px; }
.bar { display: flex; align-items: center; gap: 8px; }
.bar > h2, .bar > span { flex: 1; }
.problem, .hint, .empty { font-size: 13px; color: var(--dim); }
.problem:not(:empty) { color: var(--bad); }

/* Signs: a tick, an exclamation mark and a cross. */
.sign { flex: none; display: inline-grid; place-items: center; width: 1.4em; height: 1.4em; border-radius: 50%; font-weight: 700; font-size: .85em; line-height: 1; color: var(--surface); }
.good .sign { background: var(--good); } .good .sign::before { content: "\\2713"; }
.warning .sign { background: var(--warning); } .warning .sign::before { content: "!"; }
.bad .sign { background: var(--bad); } .bad .sign::before { content: "\\2715"; }
.neutral .sign { background: var(--dim); } .neutral .sign::before { content: "\\2022"; }

#connection { font-size: 13px; color: var(--dim); text-align: right; }
.lost #connection { color: var(--bad); font-weight: 600; }
.lost header { position: sticky; top: 0; z-index: 1; padding: 6px 0; background: var(--paper); }
.lost main { opacity: .45; }
#summary { display: flex; gap: 10px; align-items: baseline; margin-top: 10px; font-size: 18px; }
#summary strong { margin-right: 6px; }
#message { margin-top: 8px; color: var(--bad); }

/* The members: one grid, so that the timelines have the same width. */
#members { display: grid; grid-template-columns: fit-content(240px) max-content max-content minmax(200px, 1fr) max-content; column-gap: 20px; }
/* Without buttons, the timelines use their space. */
#members:not(:has(button)) { grid-template-columns: fit-content(240px) max-content max-content minmax(200px, 1fr); }
#members > ul { display: contents; }
#members li { display: grid; grid-column: 1 / -1; grid-template-columns: subgrid; align-items: center; padding: 7px 0; border-top: 1px solid var(--line); }
#members li:first-child { border-top: 0; }
#members li small { display: block; }
#members li > p { grid-column: 1 / -1; font-size: 13px; color: var(--warning); }
#members li > p:empty, #members .actions:empty { display: none; }
.role { padding-left: 18px; position: relative; }
.role .sign { position: absolute; left: 0; top: 5px; width: 11px; height: 11px; border: 2px solid var(--dim); }
.leader .role .sign { border-color: var(--leader); background: var(--leader); }
.leader .role { font-weight: 600; } .leader .role small { font-weight: 400; }
.candidate .role .sign, .pre-candidate .role .sign { border-color: var(--candidate); background: linear-gradient(90deg, var(--candidate) 50%, transparent 50%); }
.silent .role .sign { border: 0; border-radius: 0; background: linear-gradient(45deg, transparent 42%, var(--bad) 42% 58%, transparent 58%), linear-gradient(-45deg, transparent 42%, var(--bad) 42% 58%, transparent 58%); }
.silent .role, .paused .role, .cut-off .role { color: var(--bad); }
small.low { color: var(--warning); font-weight: 600; }
.distance { margin-left: 8px; font-size: 12px; color: var(--dim); }
.actions { display: flex; gap: 6px; justify-content: flex-end; }

.lane { position: relative; height: 28px; overflow: hidden; border-radius: 4px; background: var(--paper); }
.lane span { position: absolute; top: 11px; height: 6px; min-width: 2px; background: var(--follower); overflow: hidden; overflow-wrap: normal; font-size: 12px; line-height: 22px; }
.lane .leader { top: 3px; height: 22px; padding-left: 6px; border-left: 1px solid var(--paper); background: var(--leader); color: var(--on-leader); }
.lane .candidate, .lane .pre-candidate { top: 7px; height: 14px; background: repeating-linear-gradient(135deg, var(--candidate) 0 3px, transparent 3px 6px); }
.lane .silent { top: 3px; height: 22px; background: none; border: 1px dashed var(--bad); }
#axis { grid-column: 4; display: flex; justify-content: space-between; font-size: 11px; color: var(--dim); }

/* The legend uses the space below the first columns, and must not make them wider. */
#legend { grid-column: 1 / 4; width: 0; min-width: 100%; display: flex; flex-wrap: wrap; gap: 0 14px; font-size: 11px; color: var(--dim); }
#legend i { display: inline-block; width: 16px; height: 5px; margin-right: 5px; vertical-align: middle; background: var(--follower); }
#legend .leader { height: 11px; background: var(--leader); }
#legend .candidate { height: 9px; background: repeating-linear-gradient(135deg, var(--candidate) 0 3px, transparent 3px 6px); }
#legend .silent { height: 11px; background: none; border: 1px dashed var(--bad); }

#load { display: flex; flex-wrap: wrap; gap: 0 12px; }
#load > section { flex: 1 1 280px; }
#load p > strong { font-size: 22px; color: var(--ink); }
.graphs { display: grid; grid-template-columns: 1fr 1fr; gap: 20px; color: var(--dim); }
.graphs svg { display: block; width: 100%; height: 40px; margin: 4px 0; border-bottom: 1px solid var(--line); }
.graphs path { fill: none; stroke: var(--leader); stroke-width: 1.5; stroke-linejoin: round; stroke-linecap: round; vector-effect: non-scaling-stroke; }
.verdict { display: flex; gap: 6px; align-items: center; }
.bad .verdict { color: var(--bad); font-weight: 600; }
#counter .hint { margin-top: 6px; }

#details { display: grid; grid-template-columns: minmax(0, 3fr) minmax(0, 2fr); gap: 0 12px; align-items: start; }
#details:has(#keys[hidden]) { grid-template-columns: minmax(0, 1fr); }
#state-machine { margin-right: auto; align-self: baseline; font-size: 13px; color: var(--dim); }
#keys { grid-row: span 4; }
#prefix { width: 180px; }
#keys ul { margin: 6px -8px 0; }
#keys li button { display: grid; grid-template-columns: minmax(0, 2fr) minmax(0, 3fr); gap: 16px; width: 100%; padding: 4px 8px; border: 0; text-align: left; }
#keys li strong { display: -webkit-box; -webkit-box-orient: vertical; -webkit-line-clamp: 2; overflow: hidden; }
#keys li strong, #keys li span, #locks strong, #queues strong, #editor-title, #editor textarea { font: 13px/1.5 ui-monospace, monospace; }
#keys li span { color: var(--dim); white-space: nowrap; overflow: hidden; text-overflow: ellipsis; }
#locks li { padding: 6px 0; } #locks li > * { display: block; }
#locks strong, #queues strong { word-break: break-all; }
#queues li { padding: 6px 0; } #queues summary { cursor: pointer; }
#queues summary div { display: flex; flex-wrap: wrap; gap: 2px 14px; font-size: 13px; color: var(--dim); }
#queues b { font-weight: 600; color: var(--ink); }
#queues .has-dead .dead, #queues .has-dead .dead b { color: var(--bad); font-weight: 600; }
#queues details li { padding: 1px 0 1px 14px; font-size: 13px; }
#notes ol { max-height: 260px; overflow: auto; }
#notes li { display: flex; gap: 8px; padding: 2px 0; }
#notes .sign { margin-top: 2px; }
#notes time { flex: none; color: var(--dim); }

dialog { width: min(640px, calc(100vw - 24px)); padding: 16px; color: inherit; background: var(--surface); border: 1px solid var(--edge); border-radius: 10px; }
dialog::backdrop { background: #0008; }
dialog label { display: block; margin-top: 10px; font-size: 13px; color: var(--dim); }
dialog label > * { display: block; margin-top: 4px; color: var(--ink); }
dialog input, dialog textarea { width: 100%; }
dialog textarea { padding: 6px 8px; resize: vertical; }
dialog p { margin-top: 8px; } dialog .bar { margin-top: 14px; }
#editor-title { font-weight: 600; color: var(--ink); }

@media (max-width: 900px) {
  body { padding: 10px 12px 32px; }
  section { padding: 10px 12px; }
  #summary { font-size: 16px; }
  #members, #members:not(:has(button)) { grid-template-columns: minmax(0, 1fr) max-content; column-gap: 12px; }
  #members li { row-gap: 4px; }
  .log { display: flex; gap: 12px; align-items: baseline; grid-row: 2; grid-column: 1 / -1; }
  .lane, .actions, #axis, #legend { grid-column: 1 / -1; }
  #legend { order: 1; margin-top: 4px; }
  .actions { justify-content: flex-start; flex-wrap: wrap; }
  button { min-height: 34px; }
  #keys li button { grid-template-columns: minmax(0, 1fr); gap: 0; }
  #details { grid-template-columns: minmax(0, 1fr); }
}
`;
