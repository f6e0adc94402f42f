/** The card that explains the scene: the current step of a lesson, a bug with its changed lines, or free play. */

import { find, findAs, make, setText } from "./dom.ts";
import type { PageData } from "../engine-code.ts";
import { LESSONS, type Lesson } from "../lessons.ts";
import { reducedMotion } from "./cluster.ts";
import { fill } from "./panels.ts";
import type { Player } from "./player.ts";

/** A button of the card. Without a function, it is disabled. */
type Choice = readonly [label: string, run?: (() => void) | undefined];

interface Card {
  readonly kicker: string;
  readonly title: string;
  readonly text: string;
  readonly back?: Choice;
  readonly next: Choice;
  /** Leads to what follows a lesson that the visitor has taken over. */
  readonly onward?: Choice;
}

const CHOICES = ["back", "next", "onward"] as const;

const FREE_PLAY =
  "Click a node, then send it a write or crash it. Click a link to cut it. You can drag the time back and act differently: that drops your later actions.";

const RANDOM =
  "The simulator tests quorate with runs like this one: a seed chooses the nodes, the calls and the faults. Drag the time to a coloured bar to find a leader. The links are fast, so choose “1000× slower” to see the messages.";

/** Returns a function that shows the card. */
export function cardView(player: Player, { bugs }: PageData): () => void {
  let card = cardOf(player);
  for (const name of CHOICES) find(`#${name}`).addEventListener("click", () => card[name]?.[1]?.());
  return () => {
    const { bug, isBugOn = false } = player.scene;
    card = cardOf(player);
    for (const name of ["kicker", "title", "text"] as const) setText(find(`#${name}`), card[name]);
    for (const name of CHOICES) {
      const element = find(`#${name}`);
      element.hidden = card[name] === undefined;
      // A disabled button would lose the focus of the keyboard.
      element.ariaDisabled = String(card[name]?.[1] === undefined);
      setText(element, card[name]?.[0] ?? "");
    }
    find("#switch").hidden = bug === undefined;
    findAs(HTMLInputElement, "#bug-on").checked = isBugOn;
    find("#code").classList.toggle("off", !isBugOn);
    fill("#code", [bug?.id], () =>
      (bugs[bug?.id ?? ""]?.changes ?? []).flatMap(({ file, before, after }, at, all) => [
        ...(file === all[at - 1]?.file ? [] : [make("span", "", file)]),
        make("del", "", before),
        make("ins", "", after),
      ]),
    );
  };
}

function cardOf(player: Player): Card {
  const { lesson, bug, isBugOn, seed, step = 0 } = player.scene;
  const playing: Choice = player.isPlaying
    ? ["Pause", () => player.pause()]
    : ["Play", () => player.play()];
  if (lesson !== undefined && player.isScripted) return stepCard(player, lesson);
  const source = lesson ?? bug;
  if (seed !== undefined)
    return { kicker: `Seed ${seed}`, title: "Random faults", text: RANDOM, next: playing };
  if (source === undefined)
    return { kicker: "Free play", title: "Try to break it", text: FREE_PLAY, next: playing };
  const kicker = bug === undefined ? "Your own run" : "Known bug";
  const again = (): void => player.open({ ...player.scene, schedule: source.schedule });
  if (bug === undefined || !player.isScripted) {
    const [task] = /Your turn:.*/.exec(lesson?.steps[step]?.[0] ?? "") ?? [];
    const text = task ?? `You have changed this run, so the story no longer applies. ${FREE_PLAY}`;
    const back: Choice = ["Back to the story", again];
    return {
      kicker,
      title: source.title,
      text,
      back,
      next: playing,
      ...(lesson && { onward: onwardFrom(lesson) }),
    };
  }
  const run = (): void => {
    if (player.isAtEnd) player.seek(player.startUs);
    goTo(player, player.trace.untilUs);
  };
  const label = isBugOn === true ? "Run with the bug" : "Run without the bug";
  const next: Choice = [
    player.goalUs === undefined ? label : "Skip ahead",
    player.isComplete ? run : undefined,
  ];
  const taught = LESSONS.find((each) => each.bug === bug.id);
  return {
    kicker,
    title: bug.title,
    text: bug.story,
    next,
    ...(taught && { back: lessonAfter(taught) }),
  };
}

function stepCard(player: Player, lesson: Lesson): Card {
  const { stepsUs, timeUs, stepIndex: at } = player;
  const number = LESSONS.indexOf(lesson) + 1;
  const nextUs = stepsUs[at + 1];
  const backUs = stepsUs.findLast((stepUs) => stepUs < timeUs);
  const before = player.isComplete
    ? "The nodes start, bootstrap the cluster and elect their first leader."
    : "The cluster starts …";
  const forward: Choice = [
    player.goalUs === undefined ? "Next" : "Skip ahead",
    nextUs === undefined ? undefined : () => goTo(player, nextUs),
  ];
  return {
    kicker: `Lesson ${number} of ${LESSONS.length}${at < 0 ? "" : ` · step ${at + 1} of ${lesson.steps.length}`}`,
    title: lesson.title,
    text: lesson.steps[at]?.[0] ?? before,
    back: ["Back", backUs === undefined ? undefined : () => player.seek(backUs)],
    next: at + 1 === lesson.steps.length ? onwardFrom(lesson) : forward,
  };
}

function onwardFrom(lesson: Lesson): Choice {
  return lesson.bug === undefined ? lessonAfter(lesson) : link("See the bug", `bug=${lesson.bug}`);
}

function lessonAfter(lesson: Lesson): Choice {
  const next = LESSONS[LESSONS.indexOf(lesson) + 1];
  return next === undefined ? link("Free play", "free") : link("Next lesson", `lesson=${next.id}`);
}

function link(label: string, fragment: string): Choice {
  return [label, () => (location.hash = fragment)];
}

/** Plays up to a time. A second click skips the rest of the way. */
function goTo(player: Player, timeUs: number): void {
  if (reducedMotion.matches || player.goalUs !== undefined) player.seek(timeUs);
  else player.play(timeUs);
}
