// The log of a step: opens at the linked line or the first error, follows, folds groups, and searches on the server.

import { coloured } from "./ansi.js";
import { copyWhole } from "./copy.js";
import { Folds } from "./folds.js";
import { Lines } from "./lines.js";
import { Rows } from "./rows.js";

const OUTLINE_EVERY_MS = 1000;
/** The limit on search matches. A user who reaches it needs a more specific search. */
const MATCHES_MAX = 10000;
/** A finished log with fewer lines gets a lower box. */
const SHORT_LINES = 10;
const TIME = new Intl.DateTimeFormat(undefined, {
  hour: "2-digit",
  minute: "2-digit",
  second: "2-digit",
  fractionalSecondDigits: 3,
  hourCycle: "h23",
});

const log = document.getElementById("log");
const isOfRun = /\/runs\/[^/]+$/.test(location.pathname);
const form = log.querySelector("form");
const follow = log.querySelector("[name=follow]");
const lines = new Lines(log.dataset, redraw);
const folds = new Folds();
const rows = new Rows(log.querySelector(".viewport"), () => {
  follow.checked = rows.isAtEnd && !lines.closed;
  isPlaced = true;
  redraw();
});

/** Whether the user or a link has said where to look. Then the first error does not move the view. */
let isPlaced = false;
let chosen = null;
let firstError = null;
let aboutCopy = "";
let search = { text: "", pattern: null, lines: [], at: -1, isWhole: true };
let isRedrawing = false;

function element(name, properties, ...children) {
  const node = Object.assign(document.createElement(name), properties);
  node.append(...children);
  return node;
}

function resize() {
  rows.resize(folds.rowsOf(lines.total) + lines.partial.size);
}

function redraw() {
  if (isRedrawing) return;
  isRedrawing = true;
  requestAnimationFrame(() => {
    isRedrawing = false;
    resize();
    if (follow.checked) rows.show(Number.MAX_SAFE_INTEGER, 0);
    if (lines.closed) Object.assign(follow, { checked: false, disabled: true });
    log.classList.toggle("short", lines.closed && lines.total < SHORT_LINES);
    log.style.setProperty("--digits", String(lines.total).length);
    log.querySelector(".count").textContent = `${lines.total.toLocaleString()} ${lines.total === 1 ? "line" : "lines"}`;
    log.querySelector(".notes").textContent = [...lines.notes, aboutCopy].join("\n").trim();
    rows.draw(describe);
  });
}

function describe(row) {
  const n = folds.lineAt(row);
  if (n > lines.total) {
    const line = [...lines.partial.values()][n - lines.total - 1];
    return [`${line.stream} ${line.text}`, () => makeRow("", line)];
  }
  const [line, group] = [lines.get(n), folds.of(n)];
  const begun = group?.first === n ? group : null;
  const key = [n, !line, begun && (begun.isOpen || !begun.last), n === chosen, n === firstError, search.text];
  return [key.join(), () => makeRow(n, line, begun)];
}

function makeRow(n, line, group) {
  const row = element("div", { className: "row" }, element("a", { href: `#L${n}`, tabIndex: -1 }, String(n)));
  row.dataset.line = n;
  row.classList.toggle("stderr", line?.stream === "stderr");
  row.classList.toggle("error", n === firstError);
  row.classList.toggle("chosen", n === chosen);
  if (line?.at_ms) row.append(element("time", {}, TIME.format(line.at_ms)));
  const text = element("span", { className: "text" });
  if (group) {
    const ariaExpanded = String(group.isOpen || !group.last);
    text.append(element("button", { ariaExpanded, onclick: () => toggle(group) }, group.title));
  } else if (line && line.text.trimEnd() !== "::endgroup::") {
    text.append(...coloured(line.text, search.pattern));
  }
  row.append(text);
  return row;
}

function toggle(group) {
  follow.checked = false;
  folds.set(group, !group.isOpen);
  redraw();
  requestAnimationFrame(() => log.querySelector(`[data-line="${group.first}"] button`)?.focus({ preventScroll: true }));
}

function reveal(n) {
  folds.reveal(n);
  follow.checked = false;
  resize();
  rows.show(folds.rowOf(n), 0.3);
  redraw();
}

function goToLink() {
  const linked = /^#L(\d+)$/.exec(location.hash);
  if (!linked) return;
  [chosen, isPlaced] = [Number(linked[1]), true];
  if (!log.querySelector(`[data-line="${chosen}"]:hover`)) reveal(chosen);
  redraw();
}

/** Folds newly found groups, without scrolling away from the lines that are visible. */
function addOutline(outline) {
  const [top, wasAtEnd] = [folds.lineAt(rows.first), rows.isAtEnd];
  folds.add(outline);
  firstError ??= ("failed" in log.dataset && outline.marks.find((mark) => mark.kind === "error")?.line) || null;
  for (const n of [firstError, chosen].filter(Boolean)) folds.reveal(n);
  resize();
  if (firstError && !isPlaced) {
    isPlaced = true;
    reveal(firstError);
  } else {
    rows.show(wasAtEnd && top > 1 ? Number.MAX_SAFE_INTEGER : folds.rowOf(top), 0);
  }
  redraw();
}

async function keepOutline() {
  for (let from = 1; !lines.closed || from <= lines.total;) {
    const outline = from <= lines.total && (await lines.ask("outline", { from }).catch(() => null));
    if (outline) {
      if (outline.marks.length > 0 || outline.overwritten) addOutline(outline);
      if (outline.end === from && lines.closed) return; // the rest cannot be read
      from = outline.end;
    }
    if (!outline?.more) await new Promise((resolve) => setTimeout(resolve, OUTLINE_EVERY_MS));
  }
}

async function find(text) {
  const pattern = text ? new RegExp(`(${text.replace(/[^\w\s\P{ASCII}]/gu, "\\$&")})`, "i") : null;
  const own = { text, pattern, lines: [], at: -1, isWhole: !text, total: lines.total };
  search = own;
  form.found.value = text ? "searching…" : "";
  redraw();
  for (let from = 1; !own.isWhole && own.lines.length < MATCHES_MAX;) {
    const found = await lines.ask("search", { text, from }).catch(() => null);
    if (search !== own) return;
    if (!found) {
      [own.text, form.found.value] = ["", "the search failed"];
      return;
    }
    own.lines = own.lines.concat(found.lines);
    [from, own.isWhole] = [found.next, !found.next];
    step(own.at < 0 ? 1 : 0);
  }
}

/** Moves through the search matches by `by` positions. */
function step(by) {
  const count = search.lines.length;
  if (count === 0) {
    if (search.text && search.isWhole) form.found.value = "no match";
    return;
  }
  search.at = (search.at + by + count) % count;
  form.found.value = `${search.at + 1} of ${count.toLocaleString()}${search.isWhole ? "" : "+"}`;
  if (by === 0) return;
  [chosen, isPlaced] = [search.lines[search.at], true];
  reveal(chosen);
}

function listen() {
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const isOutdated = search.at === search.lines.length - 1 && search.total < lines.total;
    if (form.text.value === search.text && !isOutdated) step(1);
    else find(form.text.value);
  });
  form.previous.addEventListener("click", () => step(-1));
  form.text.addEventListener("input", () => form.text.value || find(""));
  follow.addEventListener("change", redraw);
  for (const [name, style] of Object.entries({ times: "with-times", wrap: "wraps" })) {
    log.querySelector(`[name=${name}]`).addEventListener("change", ({ target }) => {
      log.classList.toggle(style, target.checked);
      redraw();
    });
  }
  copyWhole(log.querySelector(".viewport"), lines, (text) => {
    aboutCopy = text;
    redraw();
  });
  addEventListener("hashchange", goToLink);
  addEventListener("resize", redraw);
}

/** Puts the step and the attempt into the URL, so that this page and links to its lines keep showing this log. */
function pin() {
  const url = new URL(location);
  if (isOfRun) url.searchParams.set("step", log.dataset.step);
  url.searchParams.set("attempt", log.dataset.attempt);
  if (url.href !== location.href) history.replaceState(null, "", url);
}

// A run's own page moves on from step to step, until the user turns to one.
if (!isOfRun) pin();
for (const name of ["pointerdown", "keydown", "wheel"]) {
  log
    .closest(".pane")
    .addEventListener(name, ({ target }) => target.closest("[method=post]") || pin(), { passive: true });
}
const [steps, current] = ["#steps", "#steps [aria-current]"].map((it) => document.querySelector(it));
if (current) steps.scrollTop = current.offsetTop - steps.clientHeight / 2;
listen();
await lines.load(1).catch(() => {}); // then the stream says how many there are
follow.checked = !lines.closed;
resize();
if ("failed" in log.dataset) rows.show(Number.MAX_SAFE_INTEGER, 0);
goToLink();
redraw();
lines.follow();
keepOutline();
