/** The script of the playground: connects the controls with the player, and draws the page. */

import { messageOf } from "../../../src/raft/errors.ts";
import { find, findAs, make, setText } from "./dom.ts";
import { reportHtml } from "../../simulator/report/report.ts";
import { BUGS } from "../bugs.ts";
import type { PageData } from "../engine-code.ts";
import { LESSONS } from "../lessons.ts";
import { sharedIn } from "../link.ts";
import { calmSchedule, scheduleOfSeed, type Click } from "../schedules.ts";
import { actionsView, linkClick } from "./actions.ts";
import { Address } from "./address.ts";
import { cardView } from "./card.ts";
import { ClusterView, reducedMotion } from "./cluster.ts";
import { Engine } from "./engine.ts";
import { showEvents, showLogs, showTimeline, showVerdict } from "./panels.ts";
import { Player, SETTLED_MS, type Scene } from "./player.ts";

const FILE = "schedule.json";
const COMMAND = `npx quorate sim --schedule ${FILE}`;

const data = JSON.parse(find("#data").textContent) as PageData;
const bugs = BUGS.filter(({ id }) => id in data.bugs);
const input = (selector: string): HTMLInputElement => findAs(HTMLInputElement, selector);
const select = (selector: string): HTMLSelectElement => findAs(HTMLSelectElement, selector);
const on = (selector: string, type: string, run: (event: Event) => unknown): void =>
  find(selector).addEventListener(type, (event) => void run(event));

const player = new Player(new Engine(data, giveUp), redraw);
const address = new Address(player, data.version);
const showCard = cardView(player, data);
const showActions = actionsView(player, act);
let cluster: ClusterView | undefined;
let chosen = 0;
let lastFrameMs: number | undefined;
let isFrameDue = false;

function tell(text: string): void {
  setText(find("#notice span"), text);
  find("#notice").hidden = text === "";
}

/** Replaces a run that cannot be shown by a calm cluster, unless even that has failed. */
function giveUp(problem: string): void {
  const calm = calmSchedule(5);
  if (JSON.stringify(player.scene) !== JSON.stringify({ schedule: calm })) open({ schedule: calm });
  tell(`The run was ended: ${problem.slice(0, 300)}.`);
}

/** Shows what the address names. `isShort` says that it names only the run, and no moment. */
function open(scene: Scene, timeUs?: number, isShort = true): void {
  tell("");
  chosen = 0;
  cluster = undefined;
  player.open(scene, timeUs);
  address.onOpened(isShort);
  select("#lessons").value = scene.lesson?.id ?? "";
  select("#bugs").value = scene.bug?.id ?? "";
  if (scene.seed !== undefined) input("#seed").valueAsNumber = scene.seed;
}

function act(click: Click | undefined): void {
  const refusal = click === undefined ? "this fault ends by itself" : player.click(click);
  tell(refusal === undefined ? "" : `The run stays as it is: ${refusal}.`);
}

function redraw(): void {
  if (isFrameDue) return;
  isFrameDue = true;
  requestAnimationFrame((nowMs) => {
    // A hidden page gets no frames, and must not jump when it returns.
    player.tick(Math.min(100, nowMs - (lastFrameMs ?? nowMs)));
    isFrameDue = false;
    lastFrameMs = player.isPlaying ? nowMs : undefined;
    try {
      draw();
    } catch (error) {
      giveUp(messageOf(error));
    }
    if (player.isPlaying) redraw();
  });
}

function draw(): void {
  const { picture, scene, isPlaying } = player;
  const { nodes, raft, durationMs } = scene.schedule;
  const choose = (slot: number): void => {
    chosen = slot;
    redraw();
  };
  const onLink = (a: number, b: number): void => act(linkClick(player, a, b));
  cluster ??= new ClusterView(
    document.querySelector("#cluster") as Element,
    scene.schedule,
    choose,
    onLink,
  );
  showLogs(picture);
  cluster.show(player, chosen);
  showCard();
  showActions(chosen);
  showEvents(picture);
  showVerdict(player);
  showTimeline(player);
  Object.assign(input("#time"), { max: durationMs, value: player.timeUs / 1000 });
  setText(find("#play"), isPlaying ? "Pause" : "Play");
  input("#preVote").checked = raft.preVote !== false;
  input("#checkQuorum").checked = raft.checkQuorum !== false;
  for (const count of [3, 5]) find(`#nodes-${count}`).ariaPressed = String(nodes === count);
  find("main").ariaBusy = String(player.isStale);
  address.update();
}

/** Opens what the address names: a lesson, a bug, a seed, free play or a shared run. */
async function openAddress(): Promise<void> {
  const fragment = location.hash.slice(1);
  const fields = new URLSearchParams(fragment);
  const lesson =
    fragment === "" ? LESSONS[0] : LESSONS.find(({ id }) => id === fields.get("lesson"));
  const bug = bugs.find(({ id }) => id === fields.get("bug"));
  const seed = /^seed=(\d{1,9})$/.exec(fragment)?.[1];
  if (lesson !== undefined) return open({ schedule: lesson.schedule, lesson });
  if (bug !== undefined && !fields.has("v"))
    return open({ schedule: bug.schedule, bug, isBugOn: true });
  try {
    if (seed !== undefined || /^free(?:=3)?$/.test(fragment)) {
      if (seed === undefined)
        open({ schedule: calmSchedule(fragment === "free" ? 5 : 3) }, 1000 * SETTLED_MS);
      else open({ schedule: scheduleOfSeed(Number(seed)), seed: Number(seed) });
      return reducedMotion.matches ? undefined : player.play();
    }
    const { version, timeUs, schedule, bug: id, story } = await sharedIn(fragment);
    if (id !== undefined && bug === undefined) throw new RangeError("it names an unknown bug");
    const isSame = (other: Pick<Scene, "schedule">): boolean =>
      JSON.stringify(other.schedule) === JSON.stringify(schedule);
    const known = bug ?? bugs.find((each) => each.id === story?.bug);
    const taught = LESSONS.find((each) => each.id === story?.lesson) ?? LESSONS.find(isSame);
    const source =
      known === undefined ? { lesson: taught, step: story?.step ?? 0 } : { bug: known };
    const original = [known ?? taught].find((each) => each !== undefined && isSame(each));
    const scene = {
      ...source,
      schedule: original?.schedule ?? schedule,
      isBugOn: id !== undefined,
    };
    open(scene, timeUs, false);
    if (version !== data.version)
      tell(
        `This link is from version ${version}, and this page has ${data.version}. The run may differ.`,
      );
  } catch (error) {
    open({ schedule: calmSchedule(5) });
    tell(`This link cannot be opened: ${messageOf(error)}.`);
  }
}

function go(fragment: string): void {
  if (location.hash === `#${fragment}`) void openAddress();
  else location.hash = fragment;
}

async function share(): Promise<void> {
  await address.share();
  const hint =
    location.protocol === "file:"
      ? " Others need a copy of this file, and the part from # on."
      : "";
  tell(`The address of this page is now a link to this moment.${hint}`);
  try {
    await navigator.clipboard.writeText(location.href);
    tell(`A link to this moment is in your clipboard.${hint}`);
  } catch {
    // The browser has refused, and the address has the link.
  }
}

function save(): void {
  const { schedule, bug, isBugOn } = player.scene;
  const href = `data:application/json,${encodeURIComponent(`${JSON.stringify(schedule, undefined, 2)}\n`)}`;
  Object.assign(make("a"), { href, download: FILE }).click();
  tell(
    `Replay the file with: ${COMMAND}${bug !== undefined && isBugOn === true ? " (that runs without the bug)" : ""}`,
  );
}

/** Shows the run up to now in the page of the simulator's reports. */
function showDiagram(): void {
  player.pause();
  const { scene, timeUs, trace, picture } = player;
  const events = trace.events
    .filter((event) => "step" in event)
    .filter((event) => event.timeUs <= timeUs);
  const outcome = {
    schedule: scene.schedule,
    violation: picture.violation,
    simulatedMs: timeUs / 1000,
  };
  findAs(HTMLDialogElement, "dialog").showModal();
  findAs(HTMLIFrameElement, "iframe").srcdoc = reportHtml(outcome, events, {
    name: "the run so far",
    command: COMMAND,
  });
}

select("#lessons").append(
  ...LESSONS.map(({ id, title }, at) => new Option(`${at + 1}. ${title}`, id)),
);
select("#bugs").append(...bugs.map(({ id, title }) => new Option(title, id)));
setText(find("#version"), data.version);
on("#lessons", "change", () => go(`lesson=${select("#lessons").value}`));
on("#bugs", "change", () => go(`bug=${select("#bugs").value}`));
on("#free", "click", () => go("free"));
on("#nodes-3", "click", () => go("free=3"));
on("#nodes-5", "click", () => go("free"));
on("#seeds", "submit", (event) => {
  event.preventDefault();
  go(`seed=${input("#seed").valueAsNumber}`);
});
for (const name of ["preVote", "checkQuorum"])
  on(`#${name}`, "change", () => {
    const { schedule } = player.scene;
    player.change({
      schedule: { ...schedule, raft: { ...schedule.raft, [name]: input(`#${name}`).checked } },
    });
  });
on("#bug-on", "change", () => player.change({ isBugOn: input("#bug-on").checked }));
on("#play", "click", () => (player.isPlaying ? player.pause() : player.play()));
on("#step-back", "click", () => player.step(-1));
on("#step", "click", () => player.step(1));
on("#time", "input", () => player.seek(1000 * input("#time").valueAsNumber));
on("#speed", "change", () => (player.speed = 1 / Number(select("#speed").value)));
on("#share", "click", share);
on("#save", "click", save);
on("#diagram", "click", showDiagram);
on("#notice button", "click", () => tell(""));
addEventListener("keydown", ({ key, target, altKey, metaKey }) => {
  const isField = target instanceof HTMLInputElement || target instanceof HTMLSelectElement;
  if (isField || altKey || metaKey || player.scene.lesson === undefined || !player.isScripted)
    return;
  if (key === "ArrowRight") find("#next").click();
  if (key === "ArrowLeft") find("#back").click();
});
addEventListener("resize", redraw);
addEventListener("hashchange", () => void openAddress());
void openAddress();
